package explain

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestForecastOfAMigration(t *testing.T) {
	facts, in := healthyCluster(4)
	talosAt("192.0.2.1")(&facts)
	converted := &v1alpha1.VIPPool{Spec: v1alpha1.VIPPoolSpec{Addresses: []v1alpha1.AddressRange{"192.0.2.0/28", "198.51.100.7"}}}
	converted.Name = "lan"
	cases := []struct{ address, spec, want string }{
		{"192.0.2.5", "", "keep 192.0.2.5, and a node can announce it"},
		{"192.0.2.5", "", "lose its address: 192.0.2.5 is already in use by Service shop/s0"},
		{"192.0.2.99", "", "lose its address: 192.0.2.99 is not in any VIPPool"},
		{"192.0.2.1", "", "an address of node n1. Add it to spec.externalIPs"},
		{"198.51.100.7", "", "set spec.forwarding to ServiceProxy"},
		{"192.0.2.6", "loadBalancerIP: 192.0.2.7", "lose 192.0.2.6, because spec.loadBalancerIP requests 192.0.2.7"},
		{"192.0.2.8", "loadBalancerClass: metallb", "will not be taken over"},
		{"192.0.2.9", "externalTrafficPolicy: Local", "keep 192.0.2.9, but will be unreachable"},
		{"2001:db8::5", "ipFamilies: [IPv4]", "IPv6. Set spec.ipFamilyPolicy to PreferDualStack"},
	}
	in.Services = make([]corev1.Service, len(cases))
	for i, test := range cases {
		text := fmt.Sprintf("{metadata: {namespace: shop, name: s%d}, spec: {type: LoadBalancer, ports: [{port: 80}], %s}, "+
			"status: {loadBalancer: {ingress: [{ip: %s}]}}}", i, test.spec, test.address)
		if err := yaml.Unmarshal([]byte(text), &in.Services[i]); err != nil {
			t.Fatal(err)
		}
	}
	lines := New(facts).ForecastMigration(in, []*v1alpha1.VIPPool{converted}, nil, model.ClusterAddresses{})
	if len(lines) != len(cases) {
		t.Fatalf("got the lines %q", lines)
	}
	for i, test := range cases {
		if !strings.Contains(lines[i], test.want) {
			t.Errorf("got %q, want %q", lines[i], test.want)
		}
	}
}

func TestTheForecastExcludesWhatTheControllerExcludes(t *testing.T) {
	pool := &v1alpha1.VIPPool{Spec: v1alpha1.VIPPoolSpec{Addresses: []v1alpha1.AddressRange{"192.0.2.128/28"}}}
	pool.Name = "lan"
	for name, test := range map[string]struct {
		podCIDR string
		used    model.ClusterAddresses
		keeps   bool
	}{
		"an unused podCIDR is the LAN": {podCIDR: "192.0.2.0/24", keeps: true},
		"pods have the address":        {podCIDR: "192.0.2.128/25"},
		"ClusterIPs have it":           {used: model.ClusterAddresses{ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("192.0.2.128/25")}}},
		"the API server has it":        {used: model.ClusterAddresses{APIServers: []netip.Addr{netip.MustParseAddr("192.0.2.130")}}},
	} {
		facts, in := healthyCluster(4)
		talosAt("192.0.2.1")(&facts)
		facts.Nodes[0].Spec.PodCIDRs = []string{test.podCIDR}
		in.Services = make([]corev1.Service, 1)
		const service = "{metadata: {namespace: shop, name: web}, spec: {type: LoadBalancer, ports: [{port: 80}]}, " +
			"status: {loadBalancer: {ingress: [{ip: 192.0.2.130}]}}}"
		if err := yaml.Unmarshal([]byte(service), &in.Services[0]); err != nil {
			t.Fatal(err)
		}
		lines := New(facts).ForecastMigration(in, []*v1alpha1.VIPPool{pool}, nil, test.used)
		if len(lines) != 1 || strings.Contains(lines[0], "keep 192.0.2.130") != test.keeps {
			t.Errorf("%s: got %q, want that the Service keeps its address: %v", name, lines, test.keeps)
		}
	}
}
