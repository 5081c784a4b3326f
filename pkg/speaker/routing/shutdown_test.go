package routing

import (
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestAWithdrawalClosesTheSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, router, _ := testRouting(bgpPeer("fabric", "10.87.254.1"))
		announceAll(t, r, routedVIP(vip4))
		r.Withdraw(t.Context())
		if len(router.peers) > 0 {
			t.Errorf("the sessions %+v stay open", router.peers)
		}
	})
}

func TestARestartKeepsOnlyTheSessionsWithRoutes(t *testing.T) {
	for listed, want := range map[string]int{"": 2, "a": 1, "nobody": 0} {
		r, router, _ := testRouting(bgpPeer("a", "10.87.254.1"), bgpPeer("b", "10.87.254.2"))
		vip := routedVIP(vip4)
		if listed != "" {
			vip.Spec.BGPPeers = []string{listed}
		}
		announceAll(t, r, vip)
		r.PrepareStop(t.Context(), model.StopReplaced)
		if len(router.peers) != want || want > 0 && (router.peers[0].Router != router1 || len(router.routes) != 1) {
			t.Errorf("the pool lists %q: the sessions are %+v and the routes %v, want %d sessions", listed, router.peers, router.routes, want)
		}
	}
}
