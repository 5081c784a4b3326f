package oldest

import (
	"strings"
	"testing"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/cel/model"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/validation/field"
	limits "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/common"
	"sigs.k8s.io/yaml"
)

// objectWith returns an object whose spec has some fields, which are written in YAML's flow style.
func objectWith(t *testing.T, spec string) (object map[string]any) {
	t.Helper()
	data, err := yaml.YAMLToJSON([]byte("metadata: {name: a}\nspec: {" + spec + "}"))
	if err == nil {
		err = json.Unmarshal(data, &object)
	}
	if err != nil {
		t.Fatal(err)
	}
	return object
}

// resourceValidator checks the schema and the rules of a CRD, with the same calls as the API server.
type resourceValidator struct {
	structural    *schema.Structural
	whole, status validation.SchemaValidator
	rules         *cel.Validator
}

func newResourceValidator(t *testing.T, resource string) *resourceValidator {
	t.Helper()
	served, err := apiextensions.GetSchemaForVersion(definition(t, resource), "v1alpha1")
	if err != nil {
		t.Fatal(err)
	}
	v := &resourceValidator{}
	v.structural, err = schema.NewStructural(served.OpenAPIV3Schema)
	if err != nil {
		t.Fatal(err)
	}
	v.whole, _, err = validation.NewSchemaValidator(served.OpenAPIV3Schema)
	if err != nil {
		t.Fatal(err)
	}
	status := served.OpenAPIV3Schema.Properties["status"]
	v.status, _, err = validation.NewSchemaValidator(&status)
	if err != nil {
		t.Fatal(err)
	}
	v.rules = cel.NewValidator(v.structural, true, limits.PerCallLimit)
	return v
}

func (v *resourceValidator) create(t *testing.T, object map[string]any) field.ErrorList {
	errs, _ := v.rules.Validate(t.Context(), nil, v.structural, object, nil, limits.RuntimeCELCostBudget)
	return append(errs, validation.ValidateCustomResource(nil, object, v.whole)...)
}

// update ignores the errors of unchanged values.
func (v *resourceValidator) update(t *testing.T, object, old map[string]any) field.ErrorList {
	both := common.NewCorrelatedObject(object, old, &model.Structural{Structural: v.structural})
	errs, _ := v.rules.Validate(t.Context(), nil, v.structural, object, old, limits.RuntimeCELCostBudget, cel.WithRatcheting(both))
	return append(errs, validation.ValidateCustomResourceUpdate(nil, object, old, v.whole, validation.WithRatcheting(both))...)
}

// updateStatus checks only the schema of the status, but applies all rules, even to unchanged values of the spec.
func (v *resourceValidator) updateStatus(t *testing.T, object, old map[string]any) field.ErrorList {
	errs, _ := v.rules.Validate(t.Context(), nil, v.structural, object, old, limits.RuntimeCELCostBudget)
	return append(errs, validation.ValidateCustomResourceUpdate(nil, object["status"], old["status"], v.status)...)
}

// patternTests have values that only a pattern rejects, so an earlier release may have stored them.
var patternTests = []struct {
	resource, field string
	spec            string // {} stands for a value
	valid, invalid  []string
}{
	{"vippools", "namespaces", "addresses: [192.0.2.1], namespaces: ['{}']",
		[]string{"a", "team-1", "0"}, []string{"a,b", "a b", "Team", "a.b", "team-*", "-a"}},
	{"vippools", "bgpPeers", "addresses: [192.0.2.1], bgpPeers: ['{}']",
		[]string{"a", "tor-1.example"}, []string{"a,b", "a b", "ToR"}},
	{"vippools", "interfaces", "addresses: [192.0.2.1], interfaces: ['{}']",
		[]string{"eth0", "bond0.100", "br_Lan-1"}, []string{"eth0,eth1", "eth0 eth1", "eth0/1"}},
	{"vippools", "addresses", "addresses: ['{}']",
		[]string{
			"192.0.2.0/28", "192.0.2.1-192.0.2.9", "::/0", "fd00::", "2001:DB8:1:2:3:4:5::/112", "1:2:3:4:5:6:7:8", "2001:db8::1-2001:db8::f",
			"1:2:3:4:5:6:7:8-1:2:3:4:5:6:7:ffff", "64:ff9b::192.0.2.1/128", "64:ff9b:0:0:0:0:192.0.2.1", "64:ff9b::192.0.2.1-64:ff9b::192.0.2.9",
		},
		[]string{"fd00:::1", "2001:db8:1/64", "fd00::1::2", "fd00::12345", "fd00::1-fd00:::9", "fd00:1:-fd00::9", "1:2:3:4:5:6:7:8:9"}},
	{"vippools", "exclude", "addresses: [192.0.2.1], exclude: ['{}']", []string{"fd00::1"}, []string{"fd00:::1"}},
	{"vippools", "gateways", "addresses: [192.0.2.1], gateways: ['{}']",
		[]string{"192.0.2.1/24", "fd00::1/64", "fe80::1%bond0.100"}, []string{"fd00:::1", "fd00:1:2/64"}},
	{"vippools", "clusterNetworks", "addresses: [192.0.2.1], clusterNetworks: ['{}']",
		[]string{"10.244.0.0/16", "fd00:244::/56"}, []string{"fd00:244:/56"}},
	{"bgppeers", "addresses", "localASN: 64512, addresses: ['{}']",
		[]string{"192.0.2.1", "2001:db8::1", "FE80::a:b:c:d%br-lan.100"}, []string{"fd00:::1", "2001:db8:1", "fe80:::1%eth0"}},
	{"bgppeers", "sourceAddress", "localASN: 64512, sourceAddress: '{}'", []string{"192.0.2.1", "2001:db8::1"}, []string{"fd00:::1"}},
}

func TestPatternsRejectInvalidValues(t *testing.T) {
	for _, test := range patternTests {
		v := newResourceValidator(t, test.resource)
		for _, value := range test.valid {
			if errs := v.create(t, objectWith(t, strings.ReplaceAll(test.spec, "{}", value))); len(errs) > 0 {
				t.Errorf("%s: %q is rejected: %v", test.resource, value, errs)
			}
		}
		stored := objectWith(t, strings.ReplaceAll(test.spec, "{}", test.valid[0]))
		for _, value := range test.invalid {
			object := objectWith(t, strings.ReplaceAll(test.spec, "{}", value))
			for verb, errs := range map[string]field.ErrorList{"create": v.create(t, object), "update": v.update(t, object, stored)} {
				if len(errs) != 1 || !strings.HasPrefix(errs[0].Field, "spec."+test.field) || errs[0].BadValue != value {
					t.Errorf("%s %s with %q: got %v, want one error that names spec.%s and the value", verb, test.resource, value, errs, test.field)
				}
			}
		}
	}
}

func TestStoredInvalidValuesBlockNoOtherUpdate(t *testing.T) {
	otherEdit := map[string]string{"vippools": ", maxPorts: 1", "bgppeers": ", bfd: true"}
	for _, test := range patternTests {
		v := newResourceValidator(t, test.resource)
		for _, value := range test.invalid {
			spec := strings.ReplaceAll(test.spec, "{}", value)
			stored, withStatus := objectWith(t, spec), objectWith(t, spec)
			withStatus["status"] = map[string]any{"problemReason": "Invalid"}
			for name, errs := range map[string]field.ErrorList{
				"an edit of another field": v.update(t, objectWith(t, spec+otherEdit[test.resource]), stored),
				"the correction":           v.update(t, objectWith(t, strings.ReplaceAll(test.spec, "{}", test.valid[0])), stored),
				"a status update":          v.updateStatus(t, withStatus, stored),
			} {
				if len(errs) > 0 {
					t.Errorf("%s with %s: %s is rejected: %v", test.resource, spec, name, errs)
				}
			}
		}
	}
}
