package reason

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestARealServerIsNeverToldToRemoveTheVIP(t *testing.T) {
	static := &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"192.0.2.21"}}
	for name, test := range map[string]struct {
		address  string
		frontend v1alpha1.Frontend
		want     string
	}{
		"Direct":          {"192.0.2.1", v1alpha1.Frontend{Forwarding: v1alpha1.ForwardDirect, Backends: static}, "arp_ignore=1"},
		"Tunnel":          {"192.0.2.1", v1alpha1.Frontend{Forwarding: v1alpha1.ForwardTunnel, Backends: static}, "(192.0.2.21)"},
		"IPv6":            {"2001:db8::1", v1alpha1.Frontend{Forwarding: v1alpha1.ForwardDirect, Backends: static}, "move 2001:db8::1/128"},
		"Masquerade":      {"192.0.2.1", v1alpha1.Frontend{Backends: static}, "remove it there"},
		"DSR to the pods": {"192.0.2.1", v1alpha1.Frontend{Forwarding: v1alpha1.ForwardDirect}, "remove it there"},
	} {
		vip := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Address: test.address, Frontends: []v1alpha1.Frontend{test.frontend}}}
		for _, kind := range []*Reason{Taken, Contested, Occupied, Shadowed} {
			got := kind.For(test.address, "a host").AtVIP(vip).In(OnHosts).String()
			if !strings.Contains(got, test.want) || strings.Contains(got, "remove") != strings.Contains(test.want, "remove") {
				t.Errorf("%s: got %q, want %q", name, got, test.want)
			}
		}
	}
}
