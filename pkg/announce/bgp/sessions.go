package bgp

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
)

// Session is the state of a session with a router.
type Session struct {
	Router netip.Addr
	// Local is the node's address in the session, or in the next attempt to open it. It is invalid if
	// the node has no route to the router.
	Local netip.Addr
	// Since is when the session came up, ended, or was first tried.
	Since time.Time
	// Problem says why there is no session. It is empty if the session is established.
	Problem string
	// NoIPv4 and NoIPv6 say that the router gets no routes of the family in an established session.
	// NoHop says that it would take them, and that the node has no next hop for it.
	NoIPv4, NoIPv6, NoHop bool
	// NoExtendedHop says that the next hop for IPv4 is an IPv6 address, and that the router does not take such
	// next hops (RFC 8950).
	NoExtendedHop bool
	// NoRestart says that the node asks for graceful restart, and that the router does not offer it.
	NoRestart bool
	// Sent counts the routes that the node has sent, and Wanted those that are meant for the router.
	// Pending says that routes are missing which the session could carry.
	Sent, Wanted int
	Pending      bool
	// BFDProblem says why BFD is not up in an established session. It is empty while BFD starts.
	BFDUp      bool
	BFDProblem string
}

// Connecting is the Problem of a session during the first attempt to open it.
const Connecting = "connecting"

// sessions records the state of each session, with the reason for a missing session.
type sessions struct {
	klog   klog.Logger
	notify func()

	mu  sync.Mutex
	all map[netip.Addr]*session
}

type session struct {
	Session
	peer   Peer
	offers offers
	// id is the router's BGP identifier in the last session.
	id netip.Addr
	// when the router last reported a collision, and when the last established session ended
	collidedAt, endedAt time.Time
	// connectedAt is when the node sent a first message that has no answer yet, or zero.
	connectedAt time.Time
	bfdSince    time.Time // when BFD was last up, or switched off
}

func newSessions(logger klog.Logger, notify func()) *sessions {
	return &sessions{klog: logger, notify: notify, all: map[netip.Addr]*session{}}
}

// keep forgets all sessions but those with the given routers.
func (s *sessions) keep(routers []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for router := range s.all {
		if !slices.Contains(routers, router) {
			delete(s.all, router)
		}
	}
}

// forget forgets the session with a router.
func (s *sessions) forget(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, router)
}

// opening records the first attempt to open a session.
func (s *sessions) opening(peer Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.all[peer.Router]; known != nil && known.peer == peer {
		return // an earlier attempt failed
	}
	s.all[peer.Router] = &session{
		Session: Session{Router: peer.Router, Since: time.Now(), Local: peer.local(), Problem: Connecting},
		peer:    peer,
	}
}

func (s *sessions) list() []Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]Session, 0, len(s.all))
	for _, session := range s.all {
		out = append(out, session.Session)
	}
	slices.SortFunc(out, func(a, b Session) int { return a.Router.Compare(b.Router) })
	return out
}

// changed handles a new state of a session.
func (s *sessions) changed(peer apiutil.Peer, at time.Time) {
	state := peer.State
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.all[state.NeighborAddress]
	if known == nil {
		return
	}
	wasUp := known.Problem == ""
	switch {
	case state.SessionState == bgp.BGP_FSM_ESTABLISHED:
		if wasUp {
			return
		}
		known.Since, known.Problem, known.connectedAt = at, "", time.Time{}
		known.id, known.Local = state.RouterID, peer.Transport.LocalAddress.Unmap().WithZone("")
		known.offers, known.Pending = offersOf(state), true // until the next look
		known.NoIPv4, known.NoIPv6 = !known.offers.ipv4, !known.offers.ipv6
		known.NoRestart = !known.offers.restart && !known.peer.NoRestart
		s.klog.Info("The BGP session is established", "router", known.Router, "asn", state.PeerASN)
	case state.AdminState == api.PeerState_ADMIN_STATE_PFX_CT:
		known.Problem = fmt.Sprintf("the router sends more than %d routes: let it send none to "+
			"the nodes; the next attempt follows in a minute", routesMost)
	case wasUp:
		known.Since, known.endedAt, known.Problem = at, at, known.ended(state)
		s.klog.Info("The BGP session ended", "router", known.Router, "reason", known.Problem)
	default:
		return
	}
	s.notify()
}

// offers are the capabilities of a router.
type offers struct {
	ipv4, ipv6 bool // it takes routes of the family (RFC 4760, section 8)
	mixedHops  bool // it takes IPv6 next hops for IPv4 (RFC 8950)
	restart    bool // it keeps routes during a restart (RFC 4724)
}

// offersOf reads the capabilities of a router. A router that names no family knows only IPv4.
func offersOf(state apiutil.PeerState) (o offers) {
	named := false
	for _, capability := range state.RemoteCap {
		switch c := capability.(type) {
		case *bgp.CapMultiProtocol:
			named = true
			o.ipv4, o.ipv6 = o.ipv4 || c.CapValue == bgp.RF_IPv4_UC, o.ipv6 || c.CapValue == bgp.RF_IPv6_UC
		case *bgp.CapExtendedNexthop:
			o.mixedHops = true
		case *bgp.CapGracefulRestart:
			o.restart = true
		}
	}
	o.ipv4 = o.ipv4 || !named
	return o
}

// ended says why an established session ended.
func (s *session) ended(state apiutil.PeerState) string {
	_, code, _ := strings.Cut(state.DisconnectMessage, " ")
	if strings.Contains(code, "bfd down") {
		return "BFD lost the router"
	}
	switch state.DisconnectReason {
	case api.PeerState_DISCONNECT_REASON_HOLD_TIMER_EXPIRED:
		return fmt.Sprintf("the router was silent for %v", s.peer.Hold)
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_RECEIVED:
		return "the router ended the session: " + code
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_SENT:
		return "this node ended the session: " + code
	default:
		return "the connection broke"
	}
}

// failed records why an attempt to open a session failed.
func (s *sessions) failed(router netip.Addr, explain func(*session) string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.all[router]
	if known == nil || known.Problem == "" {
		return
	}
	known.connectedAt = time.Time{}
	if problem := explain(known); problem != "" && problem != known.Problem {
		known.Problem = problem
		s.klog.Info("There is no BGP session", "router", router, "reason", problem)
		s.notify()
	}
}

// logger returns a logger for gobgp. gobgp tells only its logger why an attempt to open a session
// failed.
func (s *sessions) logger() *slog.Logger { return slog.New(&listener{sessions: s}) }

// listener reads the log of gobgp.
type listener struct {
	*sessions
	router netip.Addr // invalid: the line is not about a router
}

// Enabled returns true, because gobgp logs failed attempts at the lowest level.
func (*listener) Enabled(context.Context, slog.Level) bool { return true }

// WithGroup returns the same listener, because gobgp uses no groups.
func (l *listener) WithGroup(string) slog.Handler { return l }

// WithAttrs returns a listener for the lines about a router.
func (l *listener) WithAttrs(attributes []slog.Attr) slog.Handler {
	for _, attribute := range attributes {
		if router, err := netip.ParseAddr(attribute.Value.String()); err == nil {
			return &listener{sessions: l.sessions, router: router}
		}
	}
	return l
}

// Handle finds out why an attempt to open a session failed. A test fails if gobgp changes its log.
func (l *listener) Handle(_ context.Context, record slog.Record) error {
	attribute := func(key string) (found slog.Value) {
		record.Attrs(func(a slog.Attr) bool {
			if a.Key == key {
				found = a.Value
			}
			return a.Key != key
		})
		return found
	}
	switch {
	case record.Message == "sync finished" || record.Message == "Set state to UP":
		l.notify() // the first routes are sent, or BFD is up
	case !l.router.IsValid():
		if record.Level >= slog.LevelWarn {
			l.klog.Info("Message of the BGP library", "message", record.Message,
				"error", cmp.Or(attribute("Error").String(), attribute("Err").String()))
		}
	case record.Message == "outgoing connection established":
		l.connected(l.router)
	case record.Message == "failed to connect":
		l.failed(l.router, func(s *session) string { return s.refused(attribute("Error").String()) })
	case record.Message == "outgoing connection IO error":
		l.failed(l.router, (*session).closed)
	case record.Message == "sent notification":
		code, sub := attribute("Code").Int64(), attribute("Subcode").Int64()
		l.failed(l.router, func(s *session) string { return s.rejects(uint8(code), uint8(sub)) })
	case record.Message == "received notification":
		code, sub := attribute("Code").Int64(), attribute("Subcode").Int64()
		l.failed(l.router, func(s *session) string { return s.rejected(uint8(code), uint8(sub)) })
	}
	return nil
}

// refused explains an error of connect(2), or of a setting of the socket before.
func (s *session) refused(text string) string {
	text = text[strings.LastIndex(text, ": ")+1:]
	switch {
	case s.peer.Password != "" && strings.HasSuffix(text, unix.ENOPROTOOPT.Error()):
		return "the kernel of this node does not support the password (TCP MD5): use a kernel with " +
			"CONFIG_TCP_MD5SIG, or remove the password here and on the router"
	case len(s.peer.Password) > unix.TCP_MD5SIG_MAXKEYLEN && strings.HasSuffix(text, unix.EINVAL.Error()):
		return fmt.Sprintf("the password is longer than %d bytes", unix.TCP_MD5SIG_MAXKEYLEN)
	case strings.HasSuffix(text, "timeout"):
		return "no answer at TCP port 179: look for a firewall, and compare the passwords, because a " +
			"wrong password gets no answer either"
	}
	return strings.TrimSpace(text)
}

// closed explains a connection that the router closed without a message.
func (s *session) closed() string {
	if s.peer.Router.IsLinkLocalUnicast() {
		return "the router closed the connection, because it comes from a link-local address: " +
			fmt.Sprintf("configure a neighbour %s with its interface there, or list ", s.Local) +
			"another address of the router in spec.addresses"
	}
	return fmt.Sprintf("the router closed the connection: configure a neighbour %s there, with AS "+
		"number %d", s.Local, s.peer.LocalASN)
}

// rejects explains a NOTIFICATION of this node during the first messages.
func (s *session) rejects(code, subcode uint8) string {
	switch {
	case code == bgp.BGP_ERROR_FSM_ERROR: // gobgp's answer to a NOTIFICATION in the place of an OPEN
		return s.rejected(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_PEER_AS)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS &&
		s.peer.ASN != 0:
		return fmt.Sprintf("the router has another AS number than %d, which spec.asn of the "+
			"BGPPeer asks for", s.peer.ASN)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER:
		return "the router has no BGP identifier, or that of this node: configure one there (FRR: bgp " +
			"router-id 192.0.2.1)"
	case code == bgp.BGP_ERROR_CEASE:
		return "" // another attempt goes on
	}
	return "this node refuses the session: " + bgp.NewNotificationErrorCode(code, subcode).String()
}

// rejected explains a NOTIFICATION of the router during the first messages.
func (s *session) rejected(code, subcode uint8) string {
	if code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_CONNECTION_COLLISION_RESOLUTION {
		s.collidedAt = time.Now()
		return collision
	}
	if code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS {
		return fmt.Sprintf("the router refuses the session: its neighbour %s must have AS number "+
			"%d, and must not be shut down", s.Local, s.peer.LocalASN)
	}
	return "the router refuses the session: " + bgp.NewNotificationErrorCode(code, subcode).String()
}
