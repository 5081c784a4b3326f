package scripts

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
)

var routerAddress = netip.MustParseAddr("192.0.2.254")

const (
	// routeDelay is how long the router takes to follow a change of routes.
	routeDelay = 100 * time.Millisecond
	// bfdTime is how long BFD takes to notice a dead node.
	bfdTime = 900 * time.Millisecond
)

// router is the gateway of the LAN. It stands in for package bgp and a real router, whose sessions only
// the lab has. The world's mu guards it.
type router struct {
	down          bool
	rejectsRoutes bool // its filter admits no route
	// password is the one that the router requires, or "".
	password string
	peers    [maxNodes + 1]peering
}

// peering is the router's view of one node.
type peering struct {
	session        *bgpSession // nil: the speaker has ended
	appliedPeer    bgp.Peer
	up             bool
	since          time.Time
	routes         []bgp.Route
	routesExpireAt time.Time // when the router forgets the routes unless it hears the node
}

// bgpSession is a routing.Router with at most one router.
type bgpSession struct {
	*process
	notify           func()
	peer             bgp.Peer
	explain          bgp.Explainer
	wanted           []bgp.Route
	routesAppliedAt  time.Time // when the router has the wanted routes
	shortRestartTime bool
}

func (s *bgpSession) Set(node bgp.Node, peers []bgp.Peer, routes []bgp.Route) error {
	s.locked(func() {
		if s.dead {
			return
		}
		s.router.peers[s.node.number].session = s
		s.explain = node.Explain
		if peer := cmp.Or(peers...); peer != s.peer || !slices.Equal(s.wanted, routes) {
			s.peer, s.wanted = peer, routes
			if s.routesAppliedAt.IsZero() {
				s.routesAppliedAt = time.Now().Add(routeDelay)
			}
		}
	})
	return nil
}

func (s *bgpSession) Sessions() (all []bgp.Session) {
	s.locked(func() {
		if !s.peer.Router.IsValid() {
			return
		}
		p := s.router.peers[s.node.number]
		one := bgp.Session{Router: s.peer.Router, Local: s.node.addresses[0], Since: p.since, Wanted: len(s.wanted)}
		switch {
		case p.up:
			one.Sent, one.BFDUp = len(s.wanted), s.peer.BFD
		case s.router.down:
			one.Problem = s.explain(bgp.ConnectFailure{Peer: s.peer, Error: bgp.Refused})
		case s.peer.Router != routerAddress || s.peer.Password != s.router.password:
			one.Problem = s.explain(bgp.ConnectFailure{Peer: s.peer, Error: bgp.TimedOut})
		default:
			one.Problem = bgp.Connecting
		}
		all = append(all, one)
	})
	return all
}

func (s *bgpSession) Withheld() map[netip.Addr]error { return nil }

func (s *bgpSession) ShortenRestartTime(context.Context) error {
	s.locked(func() { s.shortRestartTime = true })
	return nil
}

// onSpeakerExit handles the end of a speaker. The router keeps its routes for a graceful restart.
func (r *router) onSpeakerExit(n *node) {
	p := &r.peers[n.number]
	if s := p.session; s != nil && p.up && n.canSend() {
		p.routesExpireAt = time.Now().Add(bgp.RestartTime)
		if s.peer.NoRestart {
			p.routesExpireAt = time.Now()
		} else if s.shortRestartTime {
			p.routesExpireAt = time.Now().Add(s.peer.Hold)
		}
	}
	p.session, p.up = nil, false
}

// syncNode lets the router hear a node, or forget its routes.
func (r *router) syncNode(n *node) {
	p, now := &r.peers[n.number], time.Now()
	s := p.session
	configured := s != nil && s.peer.Router == routerAddress && s.peer.Password == r.password
	heard := configured && !s.frozen && !r.down && n.canSend() && n.canReceive()
	was := p.up
	switch {
	case heard && p.up && p.appliedPeer != s.peer: // other settings need a new session
		p.up, p.routes, s.routesAppliedAt = false, nil, now.Add(routeDelay)
	case heard && !now.Before(s.routesAppliedAt):
		p.up, p.appliedPeer, p.routes, s.routesAppliedAt = true, s.peer, s.wanted, time.Time{}
		fallthrough
	case heard && p.up:
		p.routesExpireAt = now.Add(s.peer.Hold)
		if s.peer.BFD {
			p.routesExpireAt = now.Add(bfdTime)
		}
	case r.down || s != nil && p.up && !s.peer.Router.IsValid() || !now.Before(p.routesExpireAt):
		p.up, p.routes = false, nil
	}
	if s != nil && (p.up != was || p.since.IsZero()) {
		p.since = now
		s.notify()
	}
}

// nextHopNodes returns the nodes to which the router sends packets for an address: those with the longest prefix
// and the shortest path.
func (w *world) nextHopNodes(addr netip.Addr) (best []*node) {
	worth := -1
	for _, n := range w.nodes {
		for _, route := range w.router.peers[n.number].routes {
			network := prefixOf(route)
			if value := 100*network.Bits() - route.Rank; network.Contains(addr) && !w.router.rejectsRoutes && value >= worth {
				if value > worth {
					worth, best = value, nil
				}
				best = append(best, n)
			}
		}
	}
	return best
}

func prefixOf(route bgp.Route) netip.Prefix {
	return netip.PrefixFrom(route.VIP, cmp.Or(route.Bits, route.VIP.BitLen()))
}
