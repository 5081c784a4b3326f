package bgp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/server"
	"k8s.io/klog/v2"
)

// maxPrefixes is the number of routes of each IP family that a router may send before the session is closed. The limit
// is needed because gobgp keeps received routes in memory, although the import policy rejects them all.
const maxPrefixes = 10_000

// Node holds the settings of this node that apply to all of its BGP sessions.
type Node struct {
	// ID is the BGP identifier, an IPv4 address that is unique among the nodes (RFC 6286).
	ID netip.Addr
	// Near maps each router to the node's addresses on the link to that router, best first. They serve as next hops if
	// a route's IP family differs from the session's, such as an IPv6 route in an IPv4 session. If the node has no
	// address of the route's family on that link, the field IPv4 or IPv6 is the next hop instead.
	Near       map[netip.Addr][]netip.Addr
	IPv4, IPv6 netip.Addr
	// Explain adds advice to the errors of failed connections. It may be nil.
	Explain Explainer
}

// Speaker maintains BGP sessions with routers and announces routes to them. It is safe for concurrent use.
type Speaker struct {
	logger   klog.Logger
	sessions *sessionTracker // has its own lock, because gobgp calls it while Set holds mu

	mu               sync.Mutex
	server           *server.BgpServer // nil without peers
	node             Node
	peers            map[netip.Addr]Peer
	duplicatePeers   map[Peer]Peer      // maps a second address of a router to the peer with its first address
	foreignSessionAt map[Peer]time.Time // when another program last had a session with the peer's router
	bfdPorts         bfdPortUsage
	shortRestartTime bool // set by ShortenRestartTime

	exportSettings    map[netip.Addr]exportSettings // by router
	lastExcludeTag    uint32
	routes            map[netip.Prefix]Route
	wantedRouteCounts map[netip.Addr]routeCounts // how many routes are meant for each router
	// withheldRoutes has the routes that cannot be announced. Each call of Set makes a new map.
	withheldRoutes map[netip.Addr]error
}

// New returns a Speaker without sessions. notify is called after a session has changed, and must not
// block.
func New(logger klog.Logger, notify func()) *Speaker {
	return &Speaker{
		logger: logger, sessions: newSessionTracker(logger, notify), duplicatePeers: map[Peer]Peer{},
		bfdPorts: bfdPortUsage{checkInUse: othersUseBFDPorts}, foreignSessionAt: map[Peer]time.Time{},
	}
}

// Set opens and closes sessions, and announces and withdraws routes, so that exactly the given ones remain. The routers
// receive the routes in the order of announcement, but Set does not wait for that. A route or peer that fails does not
// affect the others, and is reported by Withheld or Sessions.
//
// Set also polls the state of the sessions, so call it after each notification, and every few seconds.
func (s *Speaker) Set(node Node, peers []Peer, routes []Route) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.apply(node, peers, routes)
}

func (s *Speaker) apply(node Node, peers []Peer, routes []Route) error {
	if s.server != nil && (len(peers) == 0 || s.node.ID != node.ID) {
		s.server.Stop() // sends a Cease NOTIFICATION, so the routers drop all of this node's routes
		s.clearServerState()
	}
	if len(peers) == 0 {
		return nil
	}

	if s.server == nil {
		if err := s.startServer(node, peers[0].LocalASN); err != nil {
			return err
		}
	}

	s.node = node
	s.sessions.setExplainer(node.Explain)
	s.findDuplicateRouters(peers)
	wanted := make(map[netip.Addr]Peer, len(peers))
	for _, peer := range peers {
		wanted[peer.Router] = peer
	}

	changed, err := s.updateExportPolicy(peers)
	if err != nil {
		return err
	}

	// Set the routes before the peers, so that a new session starts with all routes. Otherwise a router that kept the
	// previous process's routes through graceful restart would drop those that are still missing.
	now := time.Now()
	return errors.Join(s.setRoutes(routes, changed), s.syncBFDWithPortUse(peers, now), s.setPeers(wanted, now),
		s.pollSessions(now))
}

// startServer starts a BGP server that neither listens nor accepts routes.
func (s *Speaker) startServer(node Node, asn uint32) error {
	ctx := context.Background()
	s.server = server.NewBgpServer(server.LoggerOption(s.sessions.logger(), nil))
	go s.server.Serve()

	err := s.server.StartBgp(ctx, &api.StartBgpRequest{
		Global: &api.Global{Asn: asn, RouterId: node.ID.String(), ListenPort: -1},
	})
	if err == nil {
		err = s.assignPolicies(ctx)
	}
	if err == nil {
		err = s.server.WatchEvent(ctx, server.WatchEventMessageCallbacks{OnPeerUpdate: s.onPeerEvent},
			server.WatchPeer())
	}
	if err != nil {
		s.server.Stop()
		s.clearServerState()
		return fmt.Errorf("start BGP: %w", err)
	}

	s.peers = map[netip.Addr]Peer{}
	return nil
}

// clearServerState clears all state that belongs to the gobgp server. Call it after the server has stopped.
func (s *Speaker) clearServerState() {
	s.server = nil
	s.peers = nil
	s.exportSettings = nil
	s.routes = nil
	s.wantedRouteCounts = nil
	s.withheldRoutes = nil
	s.sessions.retainOnly(nil)
}

// setPeers opens and closes sessions. A changed peer gets a new session.
func (s *Speaker) setPeers(wanted map[netip.Addr]Peer, now time.Time) error {
	s.sessions.retainOnly(slices.Collect(maps.Keys(wanted)))
	var failures []error

	for router, peer := range s.peers {
		_, duplicate := s.duplicatePeers[peer]
		stays := wanted[router] == peer && !duplicate
		if stays && !s.sessions.needsRestart(router, now) {
			continue
		}

		if err := s.server.DeletePeer(context.Background(),
			&api.DeletePeerRequest{Address: router.String()}); err != nil {
			failures = append(failures, fmt.Errorf("end the session with %s: %w", router, err))
			continue
		}
		delete(s.peers, router)
		if !stays {
			s.sessions.forget(router)
		}
	}

	for router, peer := range wanted {
		if _, there := s.peers[router]; there {
			continue
		}

		s.sessions.recordOpening(peer)
		if first, duplicate := s.duplicatePeers[peer]; duplicate {
			s.sessions.recordFailure(router, func(*session) string { return duplicatePeerProblem(first) })
			continue
		}
		if s.checkForeignSession(peer, now) {
			continue
		}

		if err := s.server.AddPeer(context.Background(),
			&api.AddPeerRequest{Peer: s.peerConfig(peer)}); err != nil {
			s.sessions.recordFailure(router, func(*session) string {
				return fmt.Sprintf("cannot open the session (%v). Correct the BGPPeer", err)
			})
			continue
		}
		s.peers[router] = peer
	}
	return errors.Join(failures...)
}

// onPeerEvent handles an event of the BGP server.
func (s *Speaker) onPeerEvent(event *apiutil.WatchEventMessage_PeerEvent, at time.Time) {
	if event.Type != apiutil.PEER_EVENT_STATE {
		return
	}
	s.sessions.recordState(event.Peer, at)
	if event.Peer.State.AdminState == api.PeerState_ADMIN_STATE_PFX_CT {
		time.AfterFunc(time.Minute, func() { s.reenablePeer(event.Peer.State.NeighborAddress) })
	}
}

// reenablePeer enables a peer again after gobgp disabled it because the router sent more than maxPrefixes routes.
func (s *Speaker) reenablePeer(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, wanted := s.peers[router]; !wanted {
		return
	}
	if err := s.server.EnablePeer(context.Background(),
		&api.EnablePeerRequest{Address: router.String()}); err != nil {
		s.logger.Error(err, "Cannot open the BGP session again", "router", router)
	}
}

// Sessions returns the state of all sessions, sorted by router.
func (s *Speaker) Sessions() []Session { return s.sessions.list() }
