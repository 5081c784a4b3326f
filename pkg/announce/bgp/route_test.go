package bgp

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"k8s.io/klog/v2"
)

func TestARouteWithoutANextHopFailsAlone(t *testing.T) {
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	peers, other := []Peer{r.peer()}, vip4.Next()
	must(t, s.Set(testNode, peers, []Route{{VIP: vip4}, {VIP: vip6}}))
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 by 127.0.0.1", "2001:db8:1::1/128 path 64512 by 2001:db8::2")

	without := Node{ID: testNode.ID, IPv4: testNode.IPv4}
	must(t, s.Set(without, peers, []Route{{VIP: vip6}, {VIP: other, Rank: 1}}))
	r.waitForRoutes(t, "198.51.100.2/32 path 64512 64512 by 127.0.0.1")
	if withheld := s.Withheld(); len(withheld) != 1 || !errors.Is(withheld[vip6], errNoNextHop) {
		t.Errorf("withheld are %v, want only %s", withheld, vip6)
	}

	must(t, s.Set(testNode, peers, []Route{{VIP: vip6}}))
	r.waitForRoutes(t, "2001:db8:1::1/128 path 64512 by 2001:db8::2")
	if withheld := s.Withheld(); len(withheld) > 0 {
		t.Errorf("%v are still withheld", withheld)
	}
}

// Adding a peer must not change the AS path for other routers, because a router rejects a path with its own AS number.
func TestALaterPeerChangesNoPath(t *testing.T) {
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	swapped := Peer{Router: netip.MustParseAddr("127.0.0.0"), Port: r.port, LocalASN: 64513, Hold: 9 * time.Second}
	must(t, s.Set(testNode, []Peer{r.peer(), swapped}, []Route{{VIP: vip4, Rank: 1}}))
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 64512 by 127.0.0.1")
}

func TestASessionNamesTheFamilyThatTheRouterLacks(t *testing.T) {
	r := newRouter(t, 64513, func(neighbour *api.Peer) { neighbour.AfiSafis = neighbour.AfiSafis[:1] })
	s := newTestSpeaker(t)
	must(t, s.Set(testNode, []Peer{r.peer()}, nil))
	eventually(t, func() error {
		if got := s.Sessions()[0]; got.Problem != "" || got.NoIPv4 || !got.NoIPv6 {
			return fmt.Errorf("session %+v, want one for IPv4 alone", got)
		}
		return nil
	})
}

func TestASecondAddressOfARouterYields(t *testing.T) {
	first, duplicate := Peer{Router: vip4}, Peer{Router: vip4.Next()}
	s := New(klog.Background(), func() {})
	state := func(peer Peer, now bgp.FSMState) {
		s.sessions.recordState(apiutil.Peer{State: apiutil.PeerState{NeighborAddress: peer.Router, SessionState: now, RouterID: loopback}}, time.Now())
	}
	expect := func(when string, want int, peers ...Peer) {
		t.Helper()
		s.findDuplicateRouters(peers)
		if len(s.duplicatePeers) != want || want > 0 && s.duplicatePeers[duplicate] != first {
			t.Errorf("%s: twins %v, want %d", when, s.duplicatePeers, want)
		}
	}
	collide := func(peer Peer) {
		s.sessions.recordFailure(peer.Router, func(s *session) string {
			return s.explainReceivedNotification(bgp.BGP_ERROR_CEASE, bgp.BGP_ERROR_SUB_CONNECTION_COLLISION_RESOLUTION)
		})
	}
	s.sessions.recordOpening(first)
	s.sessions.recordOpening(duplicate)
	state(first, bgp.BGP_FSM_ESTABLISHED)
	collide(duplicate)
	expect("the collision ended no session", 0, first, duplicate)
	state(first, bgp.BGP_FSM_IDLE)
	expect("it ended the first session", 1, first, duplicate)
	expect("the first peer is gone", 0, duplicate)

	s.sessions.recordOpening(duplicate)
	state(duplicate, bgp.BGP_FSM_ESTABLISHED)
	state(duplicate, bgp.BGP_FSM_IDLE)
	expect("a router with two links restarts", 0, first, duplicate)
	collide(first)
	state(duplicate, bgp.BGP_FSM_ESTABLISHED)
	expect("the twin has the routes", 0, first, duplicate)
	state(duplicate, bgp.BGP_FSM_IDLE)
	expect("the twin has lost the session", 1, first, duplicate)
}
