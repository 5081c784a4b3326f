// Package oldest checks the CustomResourceDefinitions with the API server's code of the oldest
// Kubernetes release that Fairlead supports.
package oldest

import (
	"os"
	"strings"
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	v1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apimachinery/pkg/util/json"
	limits "k8s.io/apiserver/pkg/apis/cel"
	"sigs.k8s.io/yaml"
)

// definition reads a CustomResourceDefinition as the API server does.
func definition(t *testing.T, resource string) *apiextensions.CustomResourceDefinition {
	t.Helper()
	text, err := os.ReadFile("../../manifests/crds/fairlead.dev_" + resource + ".yaml")
	if err != nil {
		t.Fatal(err)
	}
	var external v1.CustomResourceDefinition
	if err := yaml.UnmarshalStrict(text, &external); err != nil {
		t.Fatal(err)
	}
	v1.SetDefaults_CustomResourceDefinition(&external)
	v1.SetDefaults_CustomResourceDefinitionSpec(&external.Spec)
	out := &apiextensions.CustomResourceDefinition{}
	err = v1.Convert_v1_CustomResourceDefinition_To_apiextensions_CustomResourceDefinition(
		&external, out, nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// TestDefinitionsAreAccepted includes the limits on the cost of validation rules.
func TestDefinitionsAreAccepted(t *testing.T) {
	for _, resource := range []string{"vippools", "vips", "bgppeers", "nodequeries"} {
		problems := validation.ValidateCustomResourceDefinition(
			t.Context(), definition(t, resource))
		for _, problem := range problems {
			t.Errorf("%s: %v", resource, problem)
		}
	}
}

// TestRules creates objects with good and bad addresses.
func TestRules(t *testing.T) {
	const (
		expanded   = "2001-0db8-0000-0000-0000-0000-0000-0010" // name of VIP 2001:db8::10
		badRange   = "must be a CIDR (192.0.2.0/28), a range"
		badBackend = "each entry of addresses must be an IP address"
		badResort  = "each entry of lastResort must be an IP address with a port"
		unusable   = "lastResort must not name loopback, link-local, multicast"
		badAddress = "must be an IP address in canonical form"
		badName    = "named after an address must have the same address in spec.address"
		badRouter  = "must be the IP address of a router"
	)
	create := map[string]func(name, spec string) string{
		"vippools": rules(t, "vippools"), "vips": rules(t, "vips"),
		"bgppeers": rules(t, "bgppeers"),
	}
	for _, test := range []struct {
		resource, name, spec string // {} in spec stands for each of values
		values               []string
		refusal              string // empty: the values are accepted
	}{
		{"vippools", "a", "addresses: ['{}']", []string{
			"192.0.2.10", "192.0.2.0/28", "0.0.0.0/0", "255.249.199.99/32",
			"192.0.2.10-192.0.2.20",
			"2001:db8::10", "2001:DB8:1:2:3:4:5::/112", "::/0", "2001:db8::1-2001:db8::f",
		}, ""},
		{"vippools", "a", "addresses: ['{}']", []string{
			"10.87.300.1", "10.87.2.10-", "10.87.2.10-fd87::1", "fd87::1-10.87.2.10",
			"10.87.2.0/33", "everything", "192.0.2", "192.0.2.1.1", "192.0.2.010",
			"2001:db8::/129", "2001:db8", "192.0.2.1-192.0.2.2-192.0.2.3", "192.0.2.1, 192.0.2.2",
			"fe80::1%eth0",
		}, badRange},
		{"vippools", "a", "exclude: ['{}']", []string{"192.0.2.256"}, badRange},
		{"vippools", "a", "backends: {kind: Static, addresses: ['{}']}", []string{
			"192.0.2.20", "2001:db8::20", "64:ff9b::192.0.2.1",
		}, ""},
		{"vippools", "a", "backends: {kind: Static, addresses: ['{}']}", []string{
			"192.0.2.256", "192.0.2", "2001:db8",
		}, badBackend},
		{"vippools", "a", "healthCheck: {type: TCP, lastResort: ['{}']}", []string{
			"192.0.2.80:8080", "[2001:db8::80]:65535", "[fec0::1]:80", "1.127.0.1:80",
		}, ""},
		{"vippools", "a", "healthCheck: {type: TCP, lastResort: ['{}']}", []string{
			"192.0.2.80:65536", "192.0.2.256:80", "[2001:db8]:80", "192.0.2:80",
		}, badResort},
		{"vippools", "a", "healthCheck: {type: TCP, lastResort: ['{}']}", []string{
			"169.254.169.254:80", "127.0.0.1:80", "224.0.0.1:80", "239.1.1.1:80", "0.0.0.0:80",
			"255.255.255.255:80", "[fe80::1]:80", "[FEbf::1]:80", "[ff02::1]:80", "[::1]:80",
			"[::]:80", "[0:0:0:0:0:0:0:1]:80", "[0000::0001]:80", "[::ffff:127.0.0.1]:80",
		}, unusable},
		{"vips", "claim", "address: '{}'", []string{
			"", "192.0.2.10", "2001:db8::10", "2001:db8:0:1::10", "2001:db8:1:2:3:4:5:0", "::",
			"fd00::",
		}, ""},
		{"vips", "claim", "address: '{}'", []string{
			"192.0.2.010", "192.0.2.256", "2001:DB8::10", "2001:0db8::10", "2001:db8",
			"::ffff:192.0.2.1",
		}, badAddress},
		{"vips", "192.0.2.10", "address: '{}'", []string{"192.0.2.10"}, ""},
		{"vips", "192.0.2.10", "address: '{}'", []string{
			"", "192.0.2.11", "2001:db8::10",
		}, badName},
		{"vips", expanded, "address: '{}'", []string{"2001:db8::10"}, ""},
		{"vips", expanded, "address: '{}'", []string{
			"", "192.0.2.10",
		}, badName},
		{"vips", expanded, "pool: '{}'", []string{"a"}, badName},
		{"vippools", "a", "communities: ['{}']", []string{
			"64512:100", "0:65535", "64512:1:100", "4200000000:0:4294967295",
		}, ""},
		{"vippools", "a", "communities: ['{}']", []string{
			"no-export", "64512", "64512:65536", "65536:1", "1:2:4294967296", "1:2:3:4", "1:-2",
		}, "must be two numbers up to 65535"},
		{"bgppeers", "a", "localASN: {}", []string{
			"1", "64512", "65536", "4200000000", "4294967294",
		}, ""},
		{"bgppeers", "a", "localASN: {}", []string{
			"23456", "65535",
		}, "are reserved"},
		{"bgppeers", "a", "localASN: 64512, addresses: ['{}']", []string{
			"192.0.2.1", "2001:db8::1", "fe80::1", "fe80::1%eth0", "FE80::a:b:c:d%bond0.100",
		}, ""},
		{"bgppeers", "a", "localASN: 64512, addresses: ['{}']", []string{
			"192.0.2.0/24", "router.example", "192.0.2.300", "192.0.2.1:179",
			"192.0.2.1%eth0", "2001:db8::1%eth0", "fe80::1%", "fe80::1%a b", "fe80::1%0123456789abcdef",
		}, badRouter},
		{"bgppeers", "a", "localASN: 64512, {}", []string{
			"sourceAddress: 192.0.2.11", "sourceAddress: '2001:db8::11', addresses: ['2001:db8::1']",
			"sourceInterface: lo, addresses: [192.0.2.1, '2001:db8::1']",
		}, ""},
		{"bgppeers", "a", "localASN: 64512, sourceAddress: '{}'", []string{
			"eth0", "192.0.2.0/24", "fe80::2%eth0",
		}, "must be an IP address of a node"},
		{"bgppeers", "a", "localASN: 64512, sourceAddress: 192.0.2.11, {}", []string{
			"sourceInterface: lo",
		}, "remove one of the two"},
		{"bgppeers", "a", "localASN: 64512, sourceAddress: 192.0.2.11, addresses: [{}]", []string{
			"'2001:db8::1'", "192.0.2.1, 'fe80::1%eth0'",
		}, "must be of one family"},
	} {
		for _, value := range test.values {
			spec := strings.ReplaceAll(test.spec, "{}", value)
			got := create[test.resource](test.name, spec)
			if test.refusal == "" && got != "" || !strings.Contains(got, test.refusal) {
				t.Errorf("%s %s with %s: got refusal %q, want %q",
					test.resource, test.name, spec, got, test.refusal)
			}
		}
	}
}

// rules returns a function that creates an object. The function returns why the rules of the
// definition refuse the object, and "" if the rules accept it.
func rules(t *testing.T, resource string) func(name, spec string) string {
	t.Helper()
	served, err := apiextensions.GetSchemaForVersion(definition(t, resource), "v1alpha1")
	if err != nil {
		t.Fatal(err)
	}
	structural, err := schema.NewStructural(served.OpenAPIV3Schema)
	if err != nil {
		t.Fatal(err)
	}
	validator := cel.NewValidator(structural, true, limits.PerCallLimit)
	return func(name, spec string) string {
		t.Helper()
		var object map[string]any
		text := "metadata: {name: " + name + "}\nspec: {" + spec + "}"
		data, err := yaml.YAMLToJSON([]byte(text))
		if err == nil {
			err = json.Unmarshal(data, &object) // whole numbers become integers, as in the API server
		}
		if err != nil {
			t.Fatal(err)
		}
		problems, _ := validator.Validate(
			t.Context(), nil, structural, object, nil, limits.RuntimeCELCostBudget)
		if len(problems) == 0 {
			return ""
		}
		return problems.ToAggregate().Error()
	}
}
