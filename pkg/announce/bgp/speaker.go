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

// maxPrefixes is the number of routes of each family that a router may send. The package rejects the
// routes, but keeps them in memory.
const maxPrefixes = 10_000

// Node describes the node towards the routers.
type Node struct {
	// ID is the BGP identifier, an IPv4 address that is unique among the nodes (RFC 6286).
	ID netip.Addr
	// Near has the node's addresses on the link to each router, best first. They are the next hops of
	// the family that the session does not have. IPv4 and IPv6 are for a link without this family.
	Near       map[netip.Addr][]netip.Addr
	IPv4, IPv6 netip.Addr
	// Explain may be nil.
	Explain Explainer
}

// Speaker keeps sessions with routers. Several goroutines may call its methods.
type Speaker struct {
	logger   klog.Logger
	sessions *sessions // has its own lock, because the server calls it during Set

	mu               sync.Mutex
	server           *server.BgpServer // nil without peers
	node             Node
	peers            map[netip.Addr]Peer
	duplicates       map[Peer]Peer      // see findDuplicateRouters
	yielded          map[Peer]time.Time // when another program was last seen with the session
	bfd              bfdPorts
	shortRestartTime bool // see Hurry

	exports map[netip.Addr]export // by router
	lastTag uint32
	routes  map[netip.Prefix]Route
	wanted  map[netip.Addr]routeCounts // routes for each router
	// withheld has the routes that cannot be announced. Each call of Set makes a new map.
	withheld map[netip.Addr]error
}

// New returns a Speaker without sessions. notify is called after a session has changed, and must not
// block.
func New(logger klog.Logger, notify func()) *Speaker {
	return &Speaker{
		logger: logger, sessions: newSessions(logger, notify), duplicates: map[Peer]Peer{},
		bfd: bfdPorts{foreign: foreignBFD}, yielded: map[Peer]time.Time{},
	}
}

// Set opens and closes sessions, and announces and withdraws routes, until exactly the given ones
// are left. The routers get the routes in the order of announcement, but Set does not wait for the
// routers. A route or a peer that cannot work fails alone: see Withheld and Sessions.
//
// Set also polls the state of the sessions. So call it after each notification, and every few seconds.
func (s *Speaker) Set(node Node, peers []Peer, routes []Route) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.set(node, peers, routes)
}

func (s *Speaker) set(node Node, peers []Peer, routes []Route) error {
	if s.server != nil && (len(peers) == 0 || s.node.ID != node.ID) {
		s.server.Stop() // with a Cease NOTIFICATION, so that the routers forget all routes
		s.forgetServer()
	}
	if len(peers) == 0 {
		return nil
	}
	if s.server == nil {
		if err := s.start(node, peers[0].LocalASN); err != nil {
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
	changed, err := s.setExports(peers)
	if err != nil {
		return err
	}
	// A new session begins with all routes. A router that kept the routes of an earlier process
	// forgets what is missing.
	now := time.Now()
	return errors.Join(s.setRoutes(routes, changed), s.yieldBFD(peers, now), s.setPeers(wanted, now),
		s.pollSessions(now))
}

// start starts a BGP server that neither listens nor accepts routes.
func (s *Speaker) start(node Node, asn uint32) error {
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
		err = s.server.WatchEvent(ctx, server.WatchEventMessageCallbacks{OnPeerUpdate: s.peerChanged},
			server.WatchPeer())
	}
	if err != nil {
		s.server.Stop()
		s.forgetServer()
		return fmt.Errorf("start BGP: %w", err)
	}
	s.peers = map[netip.Addr]Peer{}
	return nil
}

// forgetServer forgets a server that has stopped.
func (s *Speaker) forgetServer() {
	s.server = nil
	s.peers = nil
	s.exports = nil
	s.routes = nil
	s.wanted = nil
	s.withheld = nil
	s.sessions.forgetAllBut(nil)
}

// setPeers opens and closes sessions. A changed peer gets a new session.
func (s *Speaker) setPeers(wanted map[netip.Addr]Peer, now time.Time) error {
	s.sessions.forgetAllBut(slices.Collect(maps.Keys(wanted)))
	var failures []error
	for router, peer := range s.peers {
		_, duplicate := s.duplicates[peer]
		stays := wanted[router] == peer && !duplicate
		if stays && !s.sessions.hangs(router, now) {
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
		if first, duplicate := s.duplicates[peer]; duplicate {
			s.sessions.recordFailure(router, func(*session) string { return duplicateProblem(first) })
			continue
		}
		if s.yieldSession(peer, now) {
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

// peerChanged handles an event of the BGP server.
func (s *Speaker) peerChanged(event *apiutil.WatchEventMessage_PeerEvent, at time.Time) {
	if event.Type != apiutil.PEER_EVENT_STATE {
		return
	}
	s.sessions.recordState(event.Peer, at)
	if event.Peer.State.AdminState == api.PeerState_ADMIN_STATE_PFX_CT {
		time.AfterFunc(time.Minute, func() { s.retry(event.Peer.State.NeighborAddress) })
	}
}

// retry opens a session again that ended because the router sent too many routes.
func (s *Speaker) retry(router netip.Addr) {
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
