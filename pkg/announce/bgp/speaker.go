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

// RestartTime is how long a router keeps the routes of a node whose process ended without a
// farewell. It is long enough for an upgrade of the program.
const RestartTime = 30 * time.Second

// endOfRIBTime limits how long a new process waits for the routes of its routers before it
// announces its own (RFC 4724, section 4.1). During this time an OPEN message says that the node
// still forwards packets. The first attempt to connect starts within a second.
const endOfRIBTime = 5 * time.Second

// routesMost is the number of routes of each family that a router may send. The package rejects the
// routes, but keeps them in memory.
const routesMost = 10_000

// Node describes the node towards the routers.
type Node struct {
	// ID is the BGP identifier, an IPv4 address that is unique among the nodes (RFC 6286).
	ID netip.Addr
	// Near has the node's addresses on the link to each router, best first. They are the next hops of
	// the family that the session does not have. IPv4 and IPv6 are for a link without this family.
	Near       map[netip.Addr][]netip.Addr
	IPv4, IPv6 netip.Addr
}

// Speaker keeps sessions with routers. Several goroutines may call its methods.
type Speaker struct {
	logger klog.Logger
	log    *sessions // has its own lock, because the server calls it during Set

	mu      sync.Mutex
	server  *server.BgpServer // nil without peers
	node    Node
	peers   map[netip.Addr]Peer
	twins   map[Peer]Peer // see findTwins
	bfd     bfdPorts
	hurried bool // see Hurry

	exports map[netip.Addr]export // by router
	lastTag uint32
	routes  map[netip.Prefix]Route
	wanted  map[netip.Addr]tally // routes for each router
	// withheld has the routes that cannot be announced. Each call of Set makes a new map.
	withheld map[netip.Addr]error
}

// New returns a Speaker without sessions. notify is called after a session has changed, and must not
// block.
func New(logger klog.Logger, notify func()) *Speaker {
	return &Speaker{
		logger: logger, log: newSessions(logger, notify), twins: map[Peer]Peer{},
		bfd: bfdPorts{foreign: foreignBFD},
	}
}

// Set opens and closes sessions, and announces and withdraws routes, until exactly the given ones
// are left. The routers get the routes in the order of announcement, but Set does not wait for the
// routers. A route or a peer that cannot work fails alone: see Withheld and Sessions.
//
// Set also looks at the sessions. So call it after each notification, and every few seconds.
func (s *Speaker) Set(node Node, peers []Peer, routes []Route) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.set(node, peers, routes)
}

func (s *Speaker) set(node Node, peers []Peer, routes []Route) error {
	if s.server != nil && (len(peers) == 0 || s.node.ID != node.ID) {
		s.server.Stop() // with a farewell, so that the routers forget all routes
		s.forget()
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
	s.findTwins(peers)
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
		s.observe(now))
}

// start starts a BGP server that neither listens nor accepts routes.
func (s *Speaker) start(node Node, asn uint32) error {
	ctx := context.Background()
	s.server = server.NewBgpServer(server.LoggerOption(s.log.logger(), nil))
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
		s.forget()
		return fmt.Errorf("start BGP: %w", err)
	}
	s.peers = map[netip.Addr]Peer{}
	return nil
}

// forget forgets a server that has stopped.
func (s *Speaker) forget() {
	s.server, s.peers, s.exports, s.routes, s.wanted, s.withheld = nil, nil, nil, nil, nil, nil
	s.log.keep(nil)
}

// setPeers opens and closes sessions. A changed peer gets a new session.
func (s *Speaker) setPeers(wanted map[netip.Addr]Peer, now time.Time) error {
	s.log.keep(slices.Collect(maps.Keys(wanted)))
	var failures []error
	for router, peer := range s.peers {
		_, twin := s.twins[peer]
		stays := wanted[router] == peer && !twin
		if stays && !s.log.hangs(router, now) {
			continue
		}
		if err := s.server.DeletePeer(context.Background(),
			&api.DeletePeerRequest{Address: router.String()}); err != nil {
			failures = append(failures, fmt.Errorf("end the session with %s: %w", router, err))
			continue
		}
		delete(s.peers, router)
		if !stays {
			s.log.forget(router)
		}
	}
	for router, peer := range wanted {
		if _, there := s.peers[router]; there {
			continue
		}
		s.log.opening(peer)
		if first, twin := s.twins[peer]; twin {
			s.log.failed(router, func(*session) string { return twinProblem(first) })
			continue
		}
		if err := s.server.AddPeer(context.Background(),
			&api.AddPeerRequest{Peer: s.config(peer)}); err != nil {
			s.log.failed(router, func(*session) string {
				return fmt.Sprintf("the session cannot be opened: %v: correct the BGPPeer", err)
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
	s.log.changed(event.Peer, at)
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
func (s *Speaker) Sessions() []Session { return s.log.list() }
