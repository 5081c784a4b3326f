package controller

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// wantRoute waits for the route of a VIP, its routers, and whether it needs backends.
func (w *world) wantRoute(address, want string) {
	w.Helper()
	w.eventually("route of the VIP", func() string {
		vip, err := w.fairlead.FairleadV1alpha1().VIPs().Get(w.ctx, address, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if got := fmt.Sprint(vip.Spec.Aggregate.Around(netip.MustParseAddr(address)), vip.Spec.BGPPeers,
			vip.Spec.WithdrawWithoutBackends); got != want {
			return got + ", want " + want
		}
		return ""
	})
}

func TestVIPsGetTheRoutesOfTheirPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.createPoolWith("edge", func(spec *v1alpha1.VIPPoolSpec) {
			spec.BGPPeers, spec.WithdrawWithoutBackends = []string{"core", "isp"}, true
			spec.Aggregate = &v1alpha1.Aggregate{IPv4Length: 24}
		}, "192.0.2.0/24")
		w.start(withSpeakers)
		w.wantPoolMessage("edge", "ignores spec.aggregate, spec.bgpPeers, spec.withdrawWithoutBackends.")
		w.editPool("edge", func(spec *v1alpha1.VIPPoolSpec) { spec.Announce = []v1alpha1.Announcement{"BGP"} })
		w.wantPoolMessage("edge", "BGPPeer core, isp in spec.bgpPeers")
		w.createBGPPeer("core")
		w.wantPoolMessage("edge", "BGPPeer isp in spec.bgpPeers")
		if err := w.fairlead.FairleadV1alpha1().BGPPeers().Delete(w.ctx, "core", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		w.wantPoolMessage("edge", "BGPPeer core, isp in spec.bgpPeers")

		w.create(service("web", "IPv4", requestsAddress("192.0.2.100")))
		w.wantRoute("192.0.2.100", "192.0.2.0/24 [core isp] true")
		w.addNode("n1", "192.0.2.9")
		w.wantRoute("192.0.2.100", "192.0.2.100/32 [core isp] true")
		w.wantPoolMessage("edge", "192.0.2.0/24 overlaps the nodes' subnet 192.0.2.0/28")
	})
}

func TestAnAggregateHasOnlyAddressesOfItsPool(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16"), netip.MustParsePrefix("fd87::/64")}
	for _, test := range []struct {
		addresses           []v1alpha1.AddressRange
		vip, route, problem string
	}{
		{[]v1alpha1.AddressRange{"198.51.100.0/24"}, "198.51.100.7", "198.51.100.0/24", ""},
		{[]v1alpha1.AddressRange{"198.51.100.0/25", "198.51.100.128/25"}, "198.51.100.7", "198.51.100.0/24", ""},
		{[]v1alpha1.AddressRange{"fd51::/48"}, "fd51:0:0:5::1", "fd51:0:0:5::/64", ""},
		{[]v1alpha1.AddressRange{"198.51.100.0/26"}, "198.51.100.7", "198.51.100.7/32", "198.51.100.0/24 is larger"},
		{[]v1alpha1.AddressRange{"198.51.100.0-198.51.101.9"}, "198.51.100.7", "198.51.100.0/24", "198.51.101.0/24 is larger"},
		{[]v1alpha1.AddressRange{"10.87.2.0/24"}, "10.87.2.7", "10.87.2.7/32", "subnet 10.87.0.0/16"},
		{[]v1alpha1.AddressRange{"fd00::/8"}, "fd87::7", "fd87::7/128", "subnet fd87::/64"},
	} {
		spec := &v1alpha1.VIPPoolSpec{
			Addresses: test.addresses, Aggregate: &v1alpha1.Aggregate{IPv4Length: 24, IPv6Length: 64},
		}
		if got := aggregateRouteIfSafe(spec, test.vip, networks).Around(netip.MustParseAddr(test.vip)); got.String() != test.route {
			t.Errorf("%s of %v has the route %s, want %s", test.vip, test.addresses, got, test.route)
		}
		if got := whyAggregateRouteIsUnused(spec, networks); !strings.Contains(got, test.problem) || test.problem == "" && got != "" {
			t.Errorf("%v: problem %q, want %q", test.addresses, got, test.problem)
		}
	}
}
