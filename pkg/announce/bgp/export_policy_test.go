package bgp

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// settle calls Set repeatedly, as the speaker does, until check accepts the first session.
func settle(t *testing.T, s *Speaker, peers []Peer, routes []Route, check func(Session) bool) (got Session) {
	t.Helper()
	eventually(t, func() error {
		must(t, s.Set(testNode, peers, routes))
		got = s.Sessions()[0]
		if !check(got) {
			return fmt.Errorf("the session is %+v", got)
		}
		return nil
	})
	return got
}

func isUp(s Session) bool { return s.Problem == "" && !s.Pending }

// neighbour returns the router's view of the node.
func (r *router) neighbour(t *testing.T) (found *api.Peer) {
	t.Helper()
	must(t, r.ListPeer(t.Context(), &api.ListPeerRequest{}, func(p *api.Peer) { found = p }))
	return found
}

func TestEachRouterGetsItsOwnPath(t *testing.T) {
	t.Parallel()
	outer, inner, s := newRouter(t, 64513, nil), newRouterAt(t, loopback.Next(), 64512, nil), newTestSpeaker(t)
	peers, node := []Peer{outer.peer(), inner.peer()}, testNode
	node.Near = map[netip.Addr][]netip.Addr{inner.addr: {netip.MustParseAddr("2001:db8:2::2")}}
	must(t, s.Set(node, peers, []Route{{VIP: vip6, Rank: 2}}))
	outer.waitForRoutes(t, "2001:db8:1::1/128 path 64512 64512 64512 by 2001:db8::2")
	inner.waitForRoutes(t, "2001:db8:1::1/128 path  preference 98 by 2001:db8:2::2")

	node.IPv6 = netip.Addr{}
	eventually(t, func() error {
		must(t, s.Set(node, peers, []Route{{VIP: vip6, Rank: 2}}))
		if got := s.Sessions(); !got[0].NoIPv6 || !got[0].NoHop || got[0].Pending || got[1].NoIPv6 {
			return fmt.Errorf("sessions %+v, want no next hop for the first router alone", got)
		}
		return nil
	})
	outer.waitForRoutes(t)
}

func TestARouteGoesToItsRoutersOnly(t *testing.T) {
	t.Parallel()
	a, b, s := newRouter(t, 64513, nil), newRouterAt(t, loopback.Next(), 64514, nil), newTestSpeaker(t)
	const single, network = "198.51.100.1/32 path 64512 by 127.0.0.1", "198.51.100.0/24 path 64512 by 127.0.0.1"
	routes := []Route{{VIP: vip4, Only: a.addr.String()}, {VIP: vip4.Prev(), Bits: 24}}
	settle(t, s, []Peer{a.peer()}, routes, isUp)
	peers := []Peer{a.peer(), b.peer()}
	must(t, s.Set(testNode, peers, routes))
	a.waitForRoutes(t, network, single)
	b.waitForRoutes(t, network)
	sends := func(session Session, count int) bool { return session.Sent == count && session.Wanted == count }
	eventually(t, func() error {
		must(t, s.Set(testNode, peers, routes))
		if got := s.Sessions(); !sends(got[0], 2) || !sends(got[1], 1) {
			return fmt.Errorf("sessions %+v, want 2 routes and 1", got)
		}
		return nil
	})
	routes[0].Only = b.addr.String()
	must(t, s.Set(testNode, peers, routes))
	a.waitForRoutes(t, network)
	b.waitForRoutes(t, network, single)
}

func TestASessionHasItsSourceAndNoRestart(t *testing.T) {
	t.Parallel()
	r := newRouter(t, 64513, func(p *api.Peer) { p.Conf.NeighborAddress = "127.0.0.9" })
	s, peer := newTestSpeaker(t), r.peer()
	peer.Source, peer.NoRestart = netip.MustParseAddr("127.0.0.9"), true
	if got := settle(t, s, []Peer{peer}, []Route{{VIP: vip4}}, isUp); got.Local != peer.Source {
		t.Errorf("the session comes from %s", got.Local)
	}
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 by 127.0.0.9")
	if slices.ContainsFunc(r.neighbour(t).State.RemoteCap,
		func(c *api.Capability) bool { return c.GetGracefulRestart() != nil }) {
		t.Error("the node asks for graceful restart")
	}
}

func TestASessionTellsOfARouterWithoutGracefulRestart(t *testing.T) {
	for _, offers := range []bool{true, false} {
		r := newRouter(t, 64513, func(p *api.Peer) { p.GracefulRestart.Enabled = offers })
		s := newTestSpeaker(t)
		must(t, s.Set(testNode, []Peer{r.peer()}, nil))
		eventually(t, func() error {
			if got := s.Sessions()[0]; got.Problem != "" || got.NoRestart == offers {
				return fmt.Errorf("the router offers graceful restart: %t; session %+v", offers, got)
			}
			return nil
		})
	}
}

func TestASessionTellsOfARouterWithoutExtendedNextHops(t *testing.T) {
	for _, takes := range []bool{true, false} {
		s := session{capabilities: capabilities{ipv4: true, extendedNextHop: takes}}
		s.Router = netip.MustParseAddr("fe80::1%eth0")
		s.applyStats(&sessionStats{exportSettings: exportSettings{nextHop4: testNode.nextHop(s.Router, true)}}, time.Now())
		if s.NoIPv4 == takes || s.NoExtendedHop == takes {
			t.Errorf("the router takes IPv6 next hops: %t; session %+v", takes, s.Session)
		}
	}
}

func TestAShortenedRestartTimeKeepsRoutesForTheHoldTime(t *testing.T) {
	t.Parallel()
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	settle(t, s, []Peer{r.peer()}, []Route{{VIP: vip4}}, isUp)
	must(t, s.ShortenRestartTime(t.Context()))
	eventually(t, func() error {
		if got := r.neighbour(t).GracefulRestart.PeerRestartTime; got != 9 {
			return fmt.Errorf("the router would keep the routes for %d s", got)
		}
		return nil
	})
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 by 127.0.0.1")
}

func TestASilentRouterIsNamedAndTriedAgain(t *testing.T) {
	t.Parallel()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback.AsSlice()})
	must(t, err)
	defer listener.Close()
	s, peer := newTestSpeaker(t), (&router{port: listener.Addr().(*net.TCPAddr).AddrPort().Port()}).peer()
	named := func(s Session) bool { return strings.Contains(s.Problem, "ebgp-multihop") }
	settle(t, s, []Peer{peer}, nil, named)
	must(t, s.setPeers(map[netip.Addr]Peer{peer.Router: peer}, time.Now().Add(openTimeout)))
	must(t, listener.SetDeadline(time.Now().Add(time.Minute)))
	for range 2 {
		conn, err := listener.Accept()
		must(t, err)
		defer conn.Close()
	}
	if got := s.Sessions()[0]; !named(got) {
		t.Errorf("the new attempt has the problem %q", got.Problem)
	}
}

func TestALinkLocalRouterGetsNextHopsThatItReaches(t *testing.T) {
	router, global := netip.MustParseAddr("fe80::1%eth0"), netip.MustParseAddr("2001:db8:2::2")
	node := testNode
	node.Near = map[netip.Addr][]netip.Addr{router: {global}}
	if hop4, hop6 := node.nextHop(router, true), node.nextHop(router, false); !hop4.IsUnspecified() || hop6 != global {
		t.Errorf("the next hops are %s and %s", hop4, hop6)
	}
}

func TestBFDHasAReasonOnlyAfterItsStart(t *testing.T) {
	start := time.Now()
	s := session{Session: Session{Since: start}, peer: Peer{BFD: true}}
	silent := s.explainMissingBFD(start)
	for i, step := range []struct {
		after time.Duration
		facts sessionStats
		want  string
	}{
		{time.Second, sessionStats{}, ""}, {2 * bfdStartTimeout, sessionStats{}, silent}, {3 * bfdStartTimeout, sessionStats{bfdUp: true}, ""},
		{4 * bfdStartTimeout, sessionStats{bfdPortsInUse: true}, bfdPortsProblem},
	} {
		s.applyStats(&step.facts, start.Add(step.after))
		if s.BFDProblem != step.want || s.BFDUp != step.facts.bfdUp {
			t.Errorf("step %d: %+v", i, s.Session)
		}
	}
}

func TestASocketOfAnotherProcessIsForeign(t *testing.T) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: loopback.AsSlice()})
	must(t, err)
	port := conn.LocalAddr().(*net.UDPAddr).AddrPort().Port()
	if othersUseUDPPorts(port) {
		t.Error("a socket of this process is foreign")
	}
	file, err := conn.File()
	must(t, err)
	other := exec.CommandContext(t.Context(), "sleep", "600")
	other.ExtraFiles = append(other.ExtraFiles, file)
	must(t, other.Start())
	t.Cleanup(func() { other.Wait() })
	conn.Close()
	file.Close()
	if !othersUseUDPPorts(bgp.BGP_PORT, port) {
		t.Error("the socket of another process is not found")
	}
}
