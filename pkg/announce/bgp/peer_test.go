package bgp

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"k8s.io/klog/v2"
)

func TestARouterWithTTLSecurityGetsRoutes(t *testing.T) {
	for name, asn := range map[string]struct{ ofRouter, named uint32 }{
		"eBGP": {64513, 64513}, "any AS number": {64513, 0}, "iBGP": {64512, 64512},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRouter(t, asn.ofRouter, func(p *api.Peer) { p.TtlSecurity = &api.TtlSecurity{Enabled: true, TtlMin: 255} })
			peer := r.peer()
			peer.ASN = asn.named
			must(t, newTestSpeaker(t).Set(testNode, []Peer{peer}, []Route{{VIP: vip4}}))
			eventually(t, func() error {
				if got := r.routes(t); len(got) != 1 {
					return fmt.Errorf("the router has the routes %q, want one", got)
				}
				return nil
			})
		})
	}
}

func TestOnlyALongPauseAfterARefusalOpensTheSessionAnew(t *testing.T) {
	peer := Peer{Router: loopback, Source: loopback}
	enter := func(s *sessionTracker, state bgp.FSMState, admin api.PeerState_AdminState) {
		s.recordState(apiutil.Peer{State: apiutil.PeerState{NeighborAddress: loopback, SessionState: state, AdminState: admin}}, time.Now())
	}
	for name, test := range map[string]struct {
		next func(*sessionTracker)
		want bool
	}{
		"nothing follows":            {func(*sessionTracker) {}, true},
		"it was opened anew":         {func(s *sessionTracker) { s.recordOpening(peer) }, false},
		"another attempt has begun":  {func(s *sessionTracker) { s.recordOpenSent(loopback) }, false},
		"the session is established": {func(s *sessionTracker) { enter(s, bgp.BGP_FSM_ESTABLISHED, api.PeerState_ADMIN_STATE_UP) }, false},
		"the router has sent too many routes": {func(s *sessionTracker) {
			enter(s, bgp.BGP_FSM_ESTABLISHED, api.PeerState_ADMIN_STATE_UP)
			enter(s, bgp.BGP_FSM_IDLE, api.PeerState_ADMIN_STATE_PFX_CT)
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSessionTracker(klog.Background(), func() {})
			s.recordOpening(peer)
			s.recordFailure(loopback, func(*session) string { return "refused" })
			test.next(s)
			if s.needsRestart(loopback, time.Now().Add(maxRetryPause/2)) {
				t.Errorf("%s: a short pause is cut off", name)
			}
			if got := s.needsRestart(loopback, time.Now().Add(maxRetryPause)); got != test.want {
				t.Errorf("%s: opened anew: %t, want %t", name, got, test.want)
			}
		})
	}
}
