package speaker

import (
	"context"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// withdrawGrace is how long a node serves a VIP after it withdrew the route. A router takes a tenth
	// of a second to send packets elsewhere.
	withdrawGrace = time.Second
	// firstRoutesTimeout limits how long a new speaker waits until its kernel serves all VIPs, before it
	// opens sessions. A router forgets kept routes that a new session does not repeat.
	firstRoutesTimeout = 10 * time.Second
	// cutOffAfter is how long most other speakers must be silent until the node counts as cut off
	// from the cluster. Speakers without VIPs on the LAN renew their heartbeats every 10 s.
	cutOffAfter = 12 * time.Second
	// routingRefreshEvery is how often the speaker looks for silent speakers.
	routingRefreshEvery = 3 * time.Second
)

// BGPPeers describes the routers. kube.BGPPeers reads them from the API server, and standalone.Cluster
// from a file.
type BGPPeers interface {
	// Run watches until the context ends.
	Run(ctx context.Context) error
	// List returns the BGPPeers, sorted by name. While nothing changes, List returns the same slice.
	List() []*v1alpha1.BGPPeer
	// Password returns the password for the sessions of a BGPPeer, or "".
	Password(peer string) string
	WriteStatus(ctx context.Context, peer *v1alpha1.BGPPeer, status v1alpha1.BGPPeerStatus) error
}

// Router announces VIPs to routers: see bgp.Speaker.
type Router interface {
	Set(bgp.Node, []bgp.Peer, []bgp.Route) error
	Sessions() []bgp.Session
	Withheld() map[netip.Addr]error
	ShortenRestartTime(context.Context) error
}

// Network is what routes need of the node's kernel: see netif.Kernel.
type Network interface {
	DefaultGateways() ([]model.Gateway, error)
	AddressesOf(name string) ([]netip.Addr, error)
	Discard(networks []netip.Prefix, interfaces []string) error
	LacksRoute(link string, router, from, vip netip.Addr) (bool, error)
}

// BGP connects a speaker with routers.
type BGP struct {
	Peers   BGPPeers
	Router  Router
	Network Network
	// APIServer is where the speaker reaches the API server. Optional.
	APIServer netip.AddrPort
}

// routing announces VIPs by BGP. All nodes that may serve a VIP announce the VIP, so no election is
// necessary. Only the reconcile goroutine uses routing, except for run.
type routing struct {
	config Config
	bgp    BGP // empty: no VIP is announced by BGP

	table     *table
	served    map[string]bool // the column route.served by name of VIP, for the plan
	nodeCount int             // in the cluster

	rankPenalty  int // at the last announcement
	discarded    discarded
	waitingSince time.Time // since when the first sessions wait for the kernel
	open         bool      // the first sessions were opened
	gateways     *gateways
	// inheritsUntil is when routers forget the routes of the previous speaker. It is zero from the first session on.
	inheritsUntil time.Time
	inherited     []model.Peering // the sessions of that speaker

	addresses      addressBook
	routerLinks    map[netip.Addr]string // the interface of each router on a link of the node
	links          []string              // interfaces on which packets of routers arrive, sorted
	node           bgp.Node
	peers          []bgp.Peer
	peerNames      map[netip.Addr]string // BGPPeer of each router
	failedSessions []model.BGPSession    // sessions that cannot be opened
	withdrawnFrom  []netip.Addr          // routers from which a stopping speaker has withdrawn
	// shuttingDown withdraws all routes, while the speaker still hands over its VIPs on the LAN.
	shuttingDown bool

	reportedSessions map[netip.Addr]bgp.Session // sessions at the last event
	statusQueue      *peerReports
	counts           routeCounts
	routeChecker     routeChecker
}

func newRouting(config Config, t *table) *routing {
	r := &routing{
		config: config, table: t, reportedSessions: map[netip.Addr]bgp.Session{},
		statusQueue: newPeerReports(), gateways: &gateways{}, inheritsUntil: time.Now().Add(bgp.RestartTime),
	}
	if config.BGP != nil {
		r.gateways.read = config.BGP.Network.DefaultGateways
		r.addresses.network = config.BGP.Network
	}
	if config.BGP != nil && !config.Isolated {
		r.bgp = *config.BGP
	}
	return r
}

// routes yields the rows of the VIPs that this node should announce.
func (r *routing) routes() iter.Seq[*row] {
	return func(yield func(*row) bool) {
		for _, v := range r.table.all() {
			if v.route.wanted && !yield(v) {
				return
			}
		}
	}
}

// anyRoute returns the first route that has a property, or nil.
func (r *routing) anyRoute(has func(*row) bool) *row {
	for v := range r.routes() {
		if has(v) {
			return v
		}
	}
	return nil
}

// planRoutes finds the routers, and fills the columns of routes that come before the plan. The result says when to
// call it again.
func (r *routing) planRoutes(nodes *nodes, interfaces []model.Interface, own []netip.Addr, now time.Time) (again time.Duration) {
	if r.bgp.Router == nil {
		return 0
	}
	peers := r.peers
	r.findPeers(nodes.all, interfaces, own)
	r.nodeCount = len(nodes.all)
	if r.open {
		again = routingRefreshEvery
	}
	for was, v := range r.table.all() {
		if v.candidacy == nil || v.candidacy.Ranks == nil && !v.route.served {
			v.route = route{}
			continue
		}
		r.fillRoute(v, now)
		if was.vip != v.vip || !was.route.wanted {
			v.route.communities = joinCommunities(v.vip.Spec.Communities)
		}
		if left := v.route.servedUntil.Sub(now); left > 0 && (again == 0 || left < again) {
			again = left
		}
	}
	if nodes.changed || !slices.Equal(peers, r.peers) ||
		r.table.differs(func(was, now *row) bool { return was.vip != now.vip || was.candidacy != now.candidacy }) {
		r.fillRouteShapes(nodes.all)
	}
	if r.table.differs(func(was, now *row) bool { return was.route.served != now.route.served }) {
		r.served = map[string]bool{}
		for _, v := range r.table.all() {
			if v.route.served {
				r.served[v.vip.Name] = true
			}
		}
	}
	return again
}

// fillRoute decides whether the node announces a VIP, and whether its kernel serves the VIP for routers. A VIP
// that the node may no longer serve stays for a moment.
func (r *routing) fillRoute(v *row, now time.Time) {
	route := &v.route
	admitted := v.addr.IsValid() && !v.routeDenied
	route.rank, route.wanted = v.candidacy.Ranks[r.config.Node]
	route.soleAnnouncer = len(v.candidacy.Ranks) == 1 && !v.vip.Spec.WithdrawWithoutBackends
	route.wanted = route.wanted && admitted
	if !route.wanted {
		route.lacksBackends = false
		route.blocked = ""
		route.withheld = ""
	}
	switch {
	case admitted && v.candidacy.Serves(r.config.Node) && !route.lacksBackends:
		route.served, route.servedUntil = true, time.Time{}
	case route.served && route.servedUntil.IsZero():
		route.servedUntil = now.Add(withdrawGrace)
	case !now.Before(route.servedUntil):
		route.served, route.servedUntil = false, time.Time{}
	}
}

// announceRoutes announces the VIPs that the kernel serves, after the speaker has seen the cluster.
func (s *Speaker) announceRoutes(ctx context.Context, outcome datapath.Outcome, status election.Status) {
	if s.routing.bgp.Router == nil {
		return
	}
	if s.routing.fillBlocked(outcome) {
		s.Notify()
	}
	if status.Settled {
		s.routing.announce(ctx, cutOffPenalty(status))
		s.routing.scheduleRouteChecks(status.Speakers)
	}
	if s.routing.open {
		s.replanIn(untilCutOff(status))
	}
}

func joinCommunities(communities []v1alpha1.Community) string {
	texts := make([]string, len(communities))
	for i, community := range communities {
		texts[i] = string(community)
	}
	return strings.Join(texts, ",")
}

// announce announces exactly the VIPs that the kernel serves. penalty is added to the rank of all
// routes.
func (r *routing) announce(ctx context.Context, penalty int) {
	if r.bgp.Router == nil || !r.open && len(r.peers) == 0 {
		return
	}
	if !r.open {
		awaited := func(v *row) bool { return !v.routed && v.route.blocked == "" }
		if r.waitingSince.IsZero() {
			r.waitingSince = time.Now()
		}
		if r.anyRoute(awaited) != nil && time.Since(r.waitingSince) < firstRoutesTimeout {
			return
		}
		r.open = true
	}
	r.rankPenalty = penalty
	var routes []bgp.Route
	if !r.shuttingDown {
		routes = r.buildRoutes(penalty)
	}
	if err := r.bgp.Router.Set(r.node, r.peers, routes); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot announce all VIPs by BGP, will retry")
	}
	r.fillWithheld()
	r.config.Metrics.recordRoutes(len(routes)-len(r.bgp.Router.Withheld()), r.sessions())
}

// withdrawStaleRoutes withdraws the routes that the kernel is about to forget.
func (r *routing) withdrawStaleRoutes(ctx context.Context, penalty int) {
	if r.open && r.table.differs(func(was, now *row) bool { return was.routed && !now.route.served }) {
		r.announce(ctx, penalty)
	}
}

// withdraw withdraws all routes, and returns after the routers have learned of it.
func (r *routing) withdraw(ctx context.Context) {
	if !r.open || len(r.peers) == 0 {
		return
	}
	if err := r.bgp.Router.Set(r.node, r.peers, nil); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot withdraw all BGP routes")
	}
	select {
	case <-ctx.Done():
	case <-time.After(withdrawGrace):
	}
}

// announces reports whether the node has announced VIPs by BGP.
func (r *routing) announces() bool {
	return r.open && r.anyRoute(func(*row) bool { return true }) != nil
}

// cutOffPenalty returns the rank of a node that may be cut off from the cluster, and 0 for any other. If
// most nodes are really dead, the others have the same rank, and routers use all of them.
func cutOffPenalty(status election.Status) int {
	if len(status.SilentFor) > 0 && untilCutOff(status) == 0 {
		return plan.RankCutOff
	}
	return 0
}

// untilCutOff returns how long it takes until the node counts as cut off, if no other speaker is heard meanwhile. It is
// 0 if the node is cut off or alone.
func untilCutOff(status election.Status) time.Duration {
	if len(status.SilentFor) == 0 {
		return 0
	}
	silences := slices.Sorted(maps.Values(status.SilentFor))
	ofMost := silences[(len(silences)-1)/2]
	return max(0, cutOffAfter-ofMost)
}
