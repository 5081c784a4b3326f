package speaker

import (
	"net/netip"
	"testing"

	corefake "k8s.io/client-go/kubernetes/fake"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestBackendLinksFollowTheRoutes(t *testing.T) {
	backend := netip.MustParseAddr("10.9.0.1")
	route, lookups := "front", 0
	links := &backendRouteCache{lookUpOutgoingInterface: func(netip.Addr) string {
		lookups++
		return route
	}}
	if first, second := links.interfaceTo(backend), links.interfaceTo(backend); first != "front" || second != "front" || lookups != 1 {
		t.Errorf("links %q and %q after %d lookups, want front after one", first, second, lookups)
	}
	links.refresh()
	if links.currentGeneration() != 0 {
		t.Error("unchanged routes ask for a new plan")
	}
	route = "back"
	links.refresh()
	lookups = 0
	if link := links.interfaceTo(backend); link != "back" || links.currentGeneration() == 0 || lookups > 0 {
		t.Errorf("link %q in round %d after %d lookups, want back and a new plan without a lookup", link, links.currentGeneration(), lookups)
	}
}

func TestOnlyALinkWithASubnetRepeatsTheLookups(t *testing.T) {
	lan := model.Interface{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16")}}
	vlan := model.Interface{Name: "dmz", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.98.0.0/24")}}
	for want, added := range map[int]model.Interface{1: {Name: "cali1234"}, 2: vlan} {
		lookups := 0
		links := &backendRouteCache{lookUpOutgoingInterface: func(netip.Addr) string {
			lookups++
			return lan.Name
		}}
		links.interfaceTo(netip.MustParseAddr("10.9.0.1"))
		links.invalidateIfInterfacesChanged([]model.Interface{lan}, []model.Interface{lan, added})
		links.interfaceTo(netip.MustParseAddr("10.9.0.1"))
		if lookups != want {
			t.Errorf("%d lookups with the new link %s, want %d", lookups, added.Name, want)
		}
	}
}

func TestAResyncFindsAChangedRouteToABackend(t *testing.T) {
	f := datapath.NewFakeKernel(nftables.NewFake())
	speaker, backend := speakerOn(t, f, corefake.NewSimpleClientset()), netip.MustParseAddr("10.9.0.1")
	if link := speaker.backendRoutes.interfaceTo(backend); link != "eth0" {
		t.Fatalf("the route takes %q, want eth0", link)
	}
	f.Addresses.SetOwn(backend) // no interface leads to it now
	speaker.resyncKernelState(t.Context())
	if link := speaker.backendRoutes.interfaceTo(backend); link != "" || speaker.backendRoutes.currentGeneration() == 0 {
		t.Errorf("the route takes %q in round %d, want no interface and a new plan", link, speaker.backendRoutes.currentGeneration())
	}
}
