package explain

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestForecastOfAMigration(t *testing.T) {
	facts, in := healthyCluster(4)
	talosAt("192.0.2.1")(&facts)
	converted := &v1alpha1.VIPPool{Spec: v1alpha1.VIPPoolSpec{Addresses: []v1alpha1.AddressRange{"192.0.2.0/28", "198.51.100.7"}}}
	converted.Name = "lan"
	cases := []struct{ address, spec, want string }{
		{"192.0.2.5", "", "keeps 192.0.2.5, and a node can serve it"},
		{"192.0.2.5", "", "loses its address: 192.0.2.5 is taken by Service shop/s0"},
		{"192.0.2.99", "", "loses its address: 192.0.2.99 is in no VIPPool"},
		{"192.0.2.1", "", "an address of node n1: put it into spec.externalIPs"},
		{"198.51.100.7", "", "set forwarding: ServiceProxy"},
		{"192.0.2.6", "loadBalancerIP: 192.0.2.7", "loses 192.0.2.6: spec.loadBalancerIP asks for 192.0.2.7"},
		{"192.0.2.8", "loadBalancerClass: metallb", "is not taken over"},
		{"192.0.2.9", "externalTrafficPolicy: Local", "keeps 192.0.2.9, but will not answer"},
		{"2001:db8::5", "ipFamilies: [IPv4]", "lacks IPv6: set spec.ipFamilyPolicy: PreferDualStack"},
	}
	in.Services = make([]corev1.Service, len(cases))
	for i, test := range cases {
		text := fmt.Sprintf("{metadata: {namespace: shop, name: s%d}, spec: {type: LoadBalancer, ports: [{port: 80}], %s}, "+
			"status: {loadBalancer: {ingress: [{ip: %s}]}}}", i, test.spec, test.address)
		if err := yaml.Unmarshal([]byte(text), &in.Services[i]); err != nil {
			t.Fatal(err)
		}
	}
	lines := New(facts).ForecastMigration(in, []*v1alpha1.VIPPool{converted}, nil)
	if len(lines) != len(cases) {
		t.Fatalf("got the lines %q", lines)
	}
	for i, test := range cases {
		if !strings.Contains(lines[i], test.want) {
			t.Errorf("got %q, want %q", lines[i], test.want)
		}
	}
}
