package bgp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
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
	// IPv4 and IPv6 are the node's addresses, the next hops of its routes.
	IPv4, IPv6 netip.Addr
}

// Peer is a router.
type Peer struct {
	Router netip.Addr
	// Port is the TCP port of the router. 0 means 179.
	Port uint16
	// LocalASN is the AS number of the node.
	LocalASN uint32
	// ASN is the AS number that the router must have. 0 accepts any.
	ASN uint32
	// Password authenticates the session (RFC 2385). Empty: no authentication.
	Password string
	// Hold is the time after which a silent router counts as dead.
	Hold time.Duration
	// BFD also detects a dead router by packets every 300 ms. Near says that the router is on a
	// link of the node (RFC 5881), and not behind another router (RFC 5883).
	BFD, Near bool
}

// local returns the address from which the kernel would reach the router. No packet is sent.
func (p Peer) local() netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.Router, bgp.BGP_PORT)))
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	local, _ := conn.LocalAddr().(*net.UDPAddr)
	return local.AddrPort().Addr().Unmap().WithZone("")
}

// Speaker keeps sessions with routers. Several goroutines may call its methods.
type Speaker struct {
	logger klog.Logger
	log    *sessions // has its own lock, because the server calls it during Set

	mu     sync.Mutex
	server *server.BgpServer // nil without peers
	node   Node
	peers  map[netip.Addr]Peer
	twins  map[Peer]Peer // see findTwins
	routes map[netip.Addr]Route
	form   form // in which the routes were announced
	// withheld has the routes that cannot be announced. Each call of Set makes a new map.
	withheld map[netip.Addr]error
}

// New returns a Speaker without sessions. notify is called after a session came up or ended, and
// must not block.
func New(logger klog.Logger, notify func()) *Speaker {
	return &Speaker{logger: logger, log: newSessions(logger, notify), twins: map[Peer]Peer{}}
}

// Set opens and closes sessions, and announces and withdraws routes, until exactly the given ones
// are left. A call without a change does nothing. The routers get the routes in the order of
// announcement, but Set does not wait for the routers. A route or a peer that cannot work fails alone:
// see Withheld and Sessions. Where peers differ in what routes should look like, the first one counts.
func (s *Speaker) Set(node Node, peers []Peer, routes []Route) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(peers) == 0 {
		return s.stop()
	}
	if s.server != nil && s.node.ID != node.ID {
		if err := s.stop(); err != nil {
			return err
		}
	}
	if s.server == nil {
		if err := s.start(node, peers[0].LocalASN); err != nil {
			return err
		}
	}
	s.node = node
	s.log.locate()
	s.findTwins(peers)
	wanted := make(map[netip.Addr]Peer, len(peers))
	for _, peer := range peers {
		wanted[peer.Router] = peer
	}
	// A new session begins with all routes. A router that kept the routes of an earlier process
	// forgets what is missing.
	err := s.setRoutes(peers, routes)
	return errors.Join(err, s.setPeers(wanted))
}

// start starts a BGP server that neither listens nor accepts routes.
func (s *Speaker) start(node Node, asn uint32) error {
	ctx := context.Background()
	bgp := server.NewBgpServer(server.LoggerOption(s.log.logger(), nil))
	go bgp.Serve()
	err := bgp.StartBgp(ctx, &api.StartBgpRequest{
		Global: &api.Global{Asn: asn, RouterId: node.ID.String(), ListenPort: -1},
	})
	if err == nil {
		err = acceptNothing(ctx, bgp)
	}
	if err == nil {
		err = bgp.WatchEvent(ctx, server.WatchEventMessageCallbacks{OnPeerUpdate: s.peerChanged},
			server.WatchPeer())
	}
	if err != nil {
		bgp.Stop()
		return fmt.Errorf("start BGP: %w", err)
	}
	s.server, s.peers, s.routes = bgp, map[netip.Addr]Peer{}, map[netip.Addr]Route{}
	return nil
}

// stop ends all sessions with a farewell, so that the routers forget all routes.
func (s *Speaker) stop() error {
	if s.server == nil {
		return nil
	}
	s.server.Stop()
	s.server, s.peers, s.routes, s.withheld = nil, nil, nil, nil
	s.log.keep(nil)
	return nil
}

// acceptNothing rejects the routes of the routers. An import policy also applies to own routes, so
// own routes need a statement.
func acceptNothing(ctx context.Context, bgp *server.BgpServer) error {
	own := &api.Policy{Name: "own", Statements: []*api.Statement{{
		Name:       "own",
		Conditions: &api.Conditions{RouteType: api.Conditions_ROUTE_TYPE_LOCAL},
		Actions:    &api.Actions{RouteAction: api.RouteAction_ROUTE_ACTION_ACCEPT},
	}}}
	if err := bgp.AddPolicy(ctx, &api.AddPolicyRequest{Policy: own}); err != nil {
		return err
	}
	return bgp.SetPolicyAssignment(ctx, &api.SetPolicyAssignmentRequest{
		Assignment: &api.PolicyAssignment{
			Name: "global", Direction: api.PolicyDirection_POLICY_DIRECTION_IMPORT,
			Policies: []*api.Policy{own}, DefaultAction: api.RouteAction_ROUTE_ACTION_REJECT,
		},
	})
}

// setPeers opens and closes sessions. A changed peer gets a new session.
func (s *Speaker) setPeers(wanted map[netip.Addr]Peer) error {
	s.log.keep(slices.Collect(maps.Keys(wanted)))
	var failures []error
	for router, peer := range s.peers {
		if _, twin := s.twins[peer]; wanted[router] == peer && !twin {
			continue
		}
		if err := s.server.DeletePeer(context.Background(),
			&api.DeletePeerRequest{Address: router.String()}); err != nil {
			failures = append(failures, fmt.Errorf("end the session with %s: %w", router, err))
			continue
		}
		delete(s.peers, router)
		s.log.forget(router)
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
			&api.AddPeerRequest{Peer: peer.config()}); err != nil {
			s.log.failed(router, func(*session) string {
				return fmt.Sprintf("the session cannot be opened: %v: correct the BGPPeer", err)
			})
			continue
		}
		s.peers[router] = peer
	}
	return errors.Join(failures...)
}

// config returns the settings of a session for both families.
func (p Peer) config() *api.Peer {
	hold := uint64(p.Hold / time.Second)
	peer := &api.Peer{
		Conf: &api.PeerConf{
			NeighborAddress: p.Router.String(), PeerAsn: p.ASN, LocalAsn: p.LocalASN,
			AuthPassword: p.Password,
		},
		Timers: &api.Timers{Config: &api.TimersConfig{
			HoldTime: hold, KeepaliveInterval: max(hold/3, 1),
			ConnectRetry: 2, IdleHoldTimeAfterReset: 1,
		}},
		GracefulRestart: &api.GracefulRestart{
			Enabled: true, RestartTime: uint32(RestartTime / time.Second),
			DeferralTime: uint32(endOfRIBTime / time.Second), LocalRestarting: true,
		},
		Transport: &api.Transport{RemotePort: uint32(p.Port)},
		// The router may be many hops away. Only routers of other AS numbers need the setting.
		EbgpMultihop: &api.EbgpMultihop{Enabled: true, MultihopTtl: 255},
	}
	for _, afi := range []api.Family_Afi{api.Family_AFI_IP, api.Family_AFI_IP6} {
		family := &api.Family{Afi: afi, Safi: api.Family_SAFI_UNICAST}
		peer.AfiSafis = append(peer.AfiSafis, &api.AfiSafi{
			Config: &api.AfiSafiConfig{Family: family, Enabled: true},
			MpGracefulRestart: &api.MpGracefulRestart{
				Config: &api.MpGracefulRestartConfig{Enabled: true},
			},
			PrefixLimits: &api.PrefixLimit{Family: family, MaxPrefixes: routesMost},
		})
	}
	if p.BFD {
		const interval = 300_000 // µs
		peer.Bfd = &api.BfdPeerConfig{
			Enabled: true, DesiredMinimumTxInterval: interval, RequiredMinimumReceive: interval,
			DetectionMultiplier: 3, Multihop: !p.Near,
		}
	}
	return peer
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
