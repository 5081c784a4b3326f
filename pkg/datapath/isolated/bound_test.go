package isolated

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestIncompleteBindingsHaveNoInterface(t *testing.T) {
	a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")
	set := func(addresses ...netip.Addr) map[netip.Addr]bool {
		out := map[netip.Addr]bool{}
		for _, addr := range addresses {
			out[addr] = true
		}
		return out
	}
	on := func(addr netip.Addr, name string) model.Binding {
		return model.Binding{Addr: addr, Interface: name}
	}
	for name, test := range map[string]struct {
		routed, local map[netip.Addr]bool
		proxies, want []model.Binding
	}{
		"no VIPs": {},
		"two complete VIPs": {
			set(a, b), set(a, b), []model.Binding{on(b, "eth0"), on(a, "eth1")},
			[]model.Binding{on(a, "eth1"), on(b, "eth0")},
		},
		"host route is missing after the fence expired": {
			set(), set(a), []model.Binding{on(a, "eth0")}, []model.Binding{on(a, "")},
		},
		"local route in the namespace is missing": {
			set(a), set(), []model.Binding{on(a, "eth0")}, []model.Binding{on(a, "")},
		},
		"proxy neighbour entry is missing": {set(a), set(a), nil, []model.Binding{on(a, "")}},
		"only the local route exists":      {set(), set(b), nil, []model.Binding{on(b, "")}},
		"proxy neighbour entries on two interfaces": {
			set(a), set(a), []model.Binding{on(a, "eth0"), on(a, "eth1")},
			[]model.Binding{on(a, "")},
		},
		"proxy neighbour entry of another program": {
			set(a), set(a), []model.Binding{on(a, "eth0"), on(b, "eth0")},
			[]model.Binding{on(a, "eth0"), on(b, "")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := combineBindings(test.routed, test.local,
				test.proxies); !slices.Equal(got, test.want) {
				t.Errorf("got %v, want %v", got, test.want)
			}
		})
	}
}

func TestLifetimesAreRoundedUpToSeconds(t *testing.T) {
	for d, want := range map[time.Duration]int{
		0: 1, time.Millisecond: 1, time.Second: 1, 1001 * time.Millisecond: 2, 3 * time.Second: 3,
		time.Hour: MaxKeepaliveSeconds,
	} {
		if got := keepaliveSeconds(d); got != want {
			t.Errorf("%s are %d s, want %d", d, got, want)
		}
	}
}

// The link's addresses must be in model.IsolatedHosts, because source ranges and client isolation use those subnets for
// the host.
func TestLinkAddressesBelongToTheIsolatedNetworks(t *testing.T) {
	for _, addr := range []netip.Addr{
		Host4.Addr(), Inside4.Addr(), Fence.Addr(), Host6.Addr(), Inside6.Addr(),
	} {
		if !slices.ContainsFunc(model.IsolatedHosts,
			func(p netip.Prefix) bool { return p.Contains(addr) }) {
			t.Errorf("%s is in none of %v", addr, model.IsolatedHosts)
		}
	}
}
