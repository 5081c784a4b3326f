package bgp

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// Session is the state of a session with a router.
type Session struct {
	Router netip.Addr
	// Local is the node's address in the session, or in the next attempt to open it. It is the zero Addr if the node
	// has no route to the router.
	Local netip.Addr
	// Since is when the session came up, ended, or was first tried.
	Since time.Time
	// Problem says why there is no session. It is empty if the session is established.
	Problem string
	// NoIPv4 and NoIPv6 are true if the session is established, but cannot carry routes of that IP family. NoHop is
	// true if the router would accept the family, but the node has no usable next hop for it.
	NoIPv4, NoIPv6, NoHop bool
	// NoExtendedHop is true if IPv4 routes need an IPv6 next hop (RFC 8950), and the router does not support that.
	NoExtendedHop bool
	// NoRestart is true if the node requests graceful restart, but the router does not offer it.
	NoRestart bool
	// Sent is the number of routes sent to the router, and Wanted the number that are meant for it. Pending is true
	// while some routes that the session can carry have not been sent yet.
	Sent, Wanted int
	Pending      bool
	// BFDUp is true while the BFD session is up. BFDProblem says why BFD is down although the BGP session is
	// established. It is empty while BFD is starting.
	BFDUp      bool
	BFDProblem string
}

// Connecting is the Problem of a session during the first attempt to open it.
const Connecting = model.BGPConnecting

// sessionTracker records the state of each session, with the reason for a missing session.
type sessionTracker struct {
	log    klog.Logger
	notify func()

	mu        sync.Mutex
	byRouter  map[netip.Addr]*session
	explainer Explainer // may be nil
}

type session struct {
	Session
	peer         Peer
	capabilities capabilities
	// routerID is the router's BGP identifier in the last session.
	routerID netip.Addr
	// collisionAt is when the router last reported a connection collision. endedAt is when the last established session
	// went down.
	collisionAt, endedAt time.Time
	// openSentAt is when the node sent an OPEN message that has no answer yet, or zero.
	openSentAt   time.Time
	failedAt     time.Time // when the last connection attempt failed, or zero if another has begun
	bfdWaitStart time.Time // when BFD was last seen up, or disabled in favor of another program
	// unmatchedBFDAt is when the router last sent a BFD packet that belongs to no BFD session of the node.
	unmatchedBFDAt time.Time
	// closeReason is set if the router closed the session for a reason that persists, such as an exceeded prefix
	// limit. It is then reported for later failed connections too.
	closeReason string
}

func newSessionTracker(logger klog.Logger, notify func()) *sessionTracker {
	return &sessionTracker{log: logger, notify: notify, byRouter: map[netip.Addr]*session{}}
}

// retainOnly forgets all sessions but those with the given routers.
func (s *sessionTracker) retainOnly(routers []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for router := range s.byRouter {
		if !slices.Contains(routers, router) {
			delete(s.byRouter, router)
		}
	}
}

// forget forgets the session with a router.
func (s *sessionTracker) forget(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byRouter, router)
}

// recordOpening records that a session is being opened. If the peer's settings are unchanged, the Problem of the
// previous attempt is kept.
func (s *sessionTracker) recordOpening(peer Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.byRouter[peer.Router]; known != nil && known.peer == peer {
		known.openSentAt = time.Time{}
		known.failedAt = time.Time{}
		return
	}
	s.byRouter[peer.Router] = &session{
		Session: Session{Router: peer.Router, Since: time.Now(), Local: peer.localAddress(), Problem: Connecting},
		peer:    peer,
	}
}

func (s *sessionTracker) list() []Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]Session, 0, len(s.byRouter))
	for _, session := range s.byRouter {
		out = append(out, session.Session)
	}
	slices.SortFunc(out, func(a, b Session) int { return a.Router.Compare(b.Router) })
	return out
}

// recordState updates a session from a state change that gobgp reported.
func (s *sessionTracker) recordState(peer apiutil.Peer, at time.Time) {
	state := peer.State
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.byRouter[state.NeighborAddress]
	if known == nil {
		return
	}

	wasUp := known.Problem == ""
	switch {
	case state.SessionState == bgp.BGP_FSM_ESTABLISHED:
		if wasUp {
			return
		}
		known.Since = at
		known.Problem = ""
		known.openSentAt = time.Time{}
		known.failedAt = time.Time{}
		known.routerID = state.RouterID
		known.Local = peer.Transport.LocalAddress.Unmap().WithZone("")
		known.capabilities = capabilitiesOf(state)
		known.Pending = true // pollSessions clears it once all routes have been sent
		known.NoIPv4 = !known.capabilities.ipv4
		known.NoIPv6 = !known.capabilities.ipv6
		known.NoRestart = !known.capabilities.gracefulRestart && !known.peer.NoRestart
		s.log.Info("The BGP session is established", "router", known.Router, "asn", state.PeerASN)
	case state.AdminState == api.PeerState_ADMIN_STATE_PFX_CT:
		known.Problem = fmt.Sprintf("the router sent more than %d routes. Configure it to export no routes to the nodes. "+
			"Fairlead retries in a minute", maxPrefixes)
	case wasUp:
		known.Since = at
		known.endedAt = at
		known.Problem = known.explainSessionDown(state)
		s.log.Info("The BGP session went down", "router", known.Router, "reason", known.Problem)
	default:
		return
	}

	s.notify()
}

// capabilities are the capabilities in the OPEN message of a router.
type capabilities struct {
	ipv4, ipv6      bool // the router accepts routes of this IP family (RFC 4760, section 8)
	extendedNextHop bool // the router accepts IPv6 next hops for IPv4 routes (RFC 8950)
	gracefulRestart bool // the router keeps the node's routes during a restart (RFC 4724)
}

// acceptsFamily reports whether the router accepts IPv4 routes (if is4) or IPv6 routes.
func (c capabilities) acceptsFamily(is4 bool) bool {
	if is4 {
		return c.ipv4
	}
	return c.ipv6
}

// capabilitiesOf reads the capabilities of a router. A router that lists no address family supports only IPv4.
func capabilitiesOf(state apiutil.PeerState) (o capabilities) {
	named := false
	for _, capability := range state.RemoteCap {
		switch c := capability.(type) {
		case *bgp.CapMultiProtocol:
			named = true
			o.ipv4 = o.ipv4 || c.CapValue == bgp.RF_IPv4_UC
			o.ipv6 = o.ipv6 || c.CapValue == bgp.RF_IPv6_UC
		case *bgp.CapExtendedNexthop:
			o.extendedNextHop = true
		case *bgp.CapGracefulRestart:
			o.gracefulRestart = true
		}
	}
	o.ipv4 = o.ipv4 || !named
	return o
}

// recordFailure records why an attempt to open a session failed.
func (s *sessionTracker) recordFailure(router netip.Addr, explain func(*session) string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.byRouter[router]
	if known == nil || known.Problem == "" {
		return
	}
	known.openSentAt = time.Time{}
	problem := explain(known)
	if problem == "" {
		return
	}
	known.failedAt = time.Now()
	if problem != known.Problem {
		known.Problem = problem
		s.log.Info("Cannot establish the BGP session", "router", router, "reason", problem)
		s.notify()
	}
}
