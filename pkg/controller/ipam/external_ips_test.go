package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// TestATenantKeepsOnlyAFewAddressesByExternalIPs lets a tenant list all addresses of a pool but the last, twice.
func TestATenantKeepsOnlyAFewAddressesByExternalIPs(t *testing.T) {
	for name, test := range map[string]struct {
		size, kept int
		spec       v1alpha1.VIPPoolSpec
	}{
		"a large pool":         {100, maxHeldExternalIPs, v1alpha1.VIPPoolSpec{}},
		"a small pool":         {10, 5, v1alpha1.VIPPoolSpec{}},
		"a pool with a limit":  {100, 3, v1alpha1.VIPPoolSpec{MaxAddressesPerNamespace: 3}},
		"the pool of somebody": {10, 0, v1alpha1.VIPPoolSpec{Namespaces: []string{"default"}}},
	} {
		t.Run(name, func(t *testing.T) {
			address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
			a, _ := testAllocator()
			test.spec.Addresses = []v1alpha1.AddressRange{v1alpha1.AddressRange(fmt.Sprint("192.0.2.1-", address(test.size)))}
			a.SetPools([]*v1alpha1.VIPPool{{Name: "a", Spec: test.spec}})
			for i := range 2 * (test.size - 1) {
				a.SetExternalIPs(Service(types.NamespacedName{Namespace: "tenant", Name: fmt.Sprint(i)}), []netip.Addr{address(i/2 + 1)})
			}
			var got []netip.Addr
			for i := range test.size {
				r := requestOf(fmt.Sprint(i), 0, iprange.IPv4)
				if test.spec.Namespaces == nil {
					r.Requester.Namespace = fmt.Sprint("team-", i)
				}
				allocations, _ := a.Allocate(r)
				for _, allocation := range allocations {
					got = append(got, allocation.Address)
				}
			}
			want := []netip.Addr{address(test.size)} // listed addresses come last
			for i := test.kept + 1; i < test.size; i++ {
				want = append(want, address(i))
			}
			if !slices.Equal(got, want) {
				t.Errorf("other Services got %v, want %v", got, want)
			}
		})
	}
}

func TestListingAnExternalIPDoesNotWinItFromAnotherNamespace(t *testing.T) {
	a, woken := testAllocator("192.0.2.0/29")
	addrs := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	first := Service(types.NamespacedName{Namespace: "bank", Name: "first"})
	a.SetExternalIPs(first, addrs)
	r := requestOf("second", 0, iprange.IPv4)
	r.Addresses[0].Address = addrs[0]
	a.SetExternalIPs(r.Requester, addrs)
	const want = ": 192.0.2.1 is in spec.externalIPs of a Service of another namespace. Request another address. " +
		"If that Service does not need the address, remove it there instead"
	if _, failures := a.Allocate(r); Messages(failures) != want {
		t.Errorf("failures %v, want %q", failures, want)
	}
	a.SetExternalIPs(first, nil)
	if !slices.Equal(*woken, []string{"second"}) {
		t.Errorf("woke %v", *woken)
	}
}
