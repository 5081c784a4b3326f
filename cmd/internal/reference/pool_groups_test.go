package reference

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// poolGroup has the fields of a pool that serve one purpose, the most used first.
type poolGroup struct {
	title, fields string
	// purpose says what the example does. The example is the content of spec.
	purpose, example string
}

var poolGroups = []poolGroup{
	{
		"Addresses", "addresses exclude avoidBuggyIPs avoidGatewayIPs reclaim reuseDelaySeconds",
		"This pool has IPv4 and IPv6 addresses, and never allocates 192.0.2.15.", `
addresses: [192.0.2.10-192.0.2.50, "2001:db8::100/120"]
exclude: [192.0.2.15]`,
	},
	{
		"Which Services use the pool", "autoAssign priority namespaces namespaceSelectors serviceSelectors",
		"This pool serves only Services in the namespace `shop` that request it.", `
addresses: [192.0.2.64/28]
autoAssign: false
namespaces: [shop]`,
	},
	{
		"Nodes and networks", "nodeSelector preferredNodes interfaces gateways clusterNetworks",
		"These VIPs are on a second VLAN of the edge nodes, and replies use that VLAN's router.", `
addresses: [203.0.113.10-203.0.113.20]
nodeSelector:
  matchLabels: {example.com/role: edge}
interfaces: [eth0.100]
gateways: [203.0.113.1/24]`,
	},
	{
		"Announcement and BGP", "announce bgpPeers communities aggregate maxAnnouncers withdrawWithoutBackends",
		"Up to four nodes announce each of these VIPs by BGP, with a community.", `
addresses: [198.51.100.0/24]
announce: [BGP]
communities: ["64512:100"]
maxAnnouncers: 4`,
	},
	{
		"Forwarding and backends", "forwarding internalTraffic proxyProtocol scheduler backends healthCheck drainSeconds",
		"Pods behind these VIPs see the client's IP, and get an HTTP health check.", `
addresses: [192.0.2.80/28]
forwarding: Transparent
healthCheck: {type: HTTP, path: /healthz}`,
	},
	{
		"Quotas and permissions",
		"untrustedTenants maxAddressesPerNamespace maxPorts maxSourceRanges serviceBackends allowEgress allowServiceProxy",
		"Tenants share this pool, and each namespace can have two addresses.", `
addresses: [192.0.2.128/26]
untrustedTenants: true
maxAddressesPerNamespace: 2`,
	},
}

// poolSections returns a table and an example for each group, followed by the tables of the objects in the spec.
func poolSections(t *testing.T, path string, spec *schema, printed map[string]string) string {
	t.Helper()
	out, inner := "\n### "+path+"\n\nOnly `addresses` is required. A pool can combine fields of all groups.\n", ""
	var grouped []string
	for _, group := range poolGroups {
		names := strings.Fields(group.fields)
		for _, name := range names {
			if spec.Properties[name] == nil || slices.Contains(grouped, name) {
				t.Fatalf("group %q has the field %s, which is not in the spec, or already in another group", group.title, name)
			}
			grouped = append(grouped, name)
		}
		example := "spec:" + strings.ReplaceAll(group.example, "\n", "\n  ") + "\n"
		checkExample(t, example, names, spec)
		fields, objects := fieldTable(path, spec, names, printed)
		out += "\n#### " + group.title + "\n" + fields + "\n" + group.purpose + "\n\n```yaml\n" + example + "```\n"
		inner += objects
	}
	for name := range spec.Properties {
		if !slices.Contains(grouped, name) {
			t.Errorf("spec.%s of VIPPool is not in any group: add it to poolGroups", name)
		}
	}
	return out + inner
}

// checkExample checks that an example is a pool that the schema allows, and shows only the fields of its group.
func checkExample(t *testing.T, example string, names []string, spec *schema) {
	t.Helper()
	var pool struct{ Spec map[string]any }
	for _, target := range []any{&v1alpha1.VIPPool{}, &pool} {
		if err := yaml.UnmarshalStrict([]byte(example), target); err != nil {
			t.Fatalf("%v:\n%s", err, example)
		}
	}
	problems := spec.violations("spec", pool.Spec)
	for name := range pool.Spec {
		if !slices.Contains(names, name) && !slices.Contains(spec.Required, name) {
			problems = append(problems, "spec."+name+" belongs to another group")
		}
	}
	if len(problems) > 0 {
		t.Errorf("%s:\n%s", strings.Join(problems, ", "), example)
	}
}

// violations compares a value with the required fields, choices and ranges of the schema. It does not evaluate CEL rules.
func (s *schema) violations(path string, value any) (problems []string) {
	switch v := value.(type) {
	case map[string]any:
		for _, name := range s.Required {
			if v[name] == nil {
				problems = append(problems, path+"."+name+" is missing")
			}
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field := s.Properties[name]; field != nil {
				problems = append(problems, field.violations(path+"."+name, v[name])...)
			}
		}
	case []any:
		for _, item := range v {
			problems = append(problems, s.Items.violations(path, item)...)
		}
	case string:
		if len(s.Enum) > 0 && !slices.Contains(s.Enum, v) {
			problems = append(problems, fmt.Sprintf("%s cannot be %q", path, v))
		}
	case float64:
		if s.Minimum != nil && int64(v) < *s.Minimum || s.Maximum != nil && int64(v) > *s.Maximum {
			problems = append(problems, fmt.Sprintf("%s cannot be %v", path, v))
		}
	}
	return problems
}
