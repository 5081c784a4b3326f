package speaker

import (
	"net/netip"
	"testing"
)

func TestBackendLinksFollowTheRoutes(t *testing.T) {
	backend := netip.MustParseAddr("10.9.0.1")
	route, lookups := "front", 0
	links := &backendLinks{lookUp: func(netip.Addr) string {
		lookups++
		return route
	}}
	if first, second := links.linkTo(backend), links.linkTo(backend); first != "front" || second != "front" || lookups != 1 {
		t.Errorf("links %q and %q after %d lookups, want front after one", first, second, lookups)
	}
	links.followRoutes()
	if links.currentRound() != 0 {
		t.Error("unchanged routes ask for a new plan")
	}
	route = "back"
	links.followRoutes()
	if link := links.linkTo(backend); link != "back" || links.currentRound() == 0 {
		t.Errorf("link %q in round %d, want back and a new plan", link, links.currentRound())
	}
}
