package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/bgp"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// afterglow is how long a node serves a VIP after it withdrew the route. A router takes a tenth
	// of a second to send packets elsewhere.
	afterglow = time.Second
	// firstRoutes limits how long a new speaker waits until its kernel serves all VIPs, before it
	// opens sessions. A router forgets kept routes that a new session does not repeat.
	firstRoutes = 10 * time.Second
	// cutOffAfter is how long most other speakers must be silent until the node counts as cut off
	// from the cluster. Speakers without VIPs on the LAN renew their heartbeats every 10 s.
	cutOffAfter = 12 * time.Second
	// lookEvery is how often the speaker looks for silent speakers.
	lookEvery = 3 * time.Second
)

// Peers describes the routers. kube.Peers reads them from the API server, and standalone.Cluster
// from a file.
type Peers interface {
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
	Hurry(context.Context) error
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
	Peers   Peers
	Router  Router
	Network Network
	// WhyStopped tells a reboot from a new speaker. Optional.
	WhyStopped func(context.Context) model.Stop
	// APIServer is where the speaker reaches the API server. Optional.
	APIServer netip.AddrPort
}

// routing announces VIPs by BGP. All nodes that may serve a VIP announce the VIP, so no election is
// necessary. Only the reconcile goroutine uses routing, except for run.
type routing struct {
	config Config
	bgp    BGP // empty: no VIP is announced by BGP

	vips       []*v1alpha1.VIP // arguments of the last call of serve
	candidates []plan.Candidacy
	machines   []plan.Machine
	outdated   bool                 // something else that serve uses has changed
	idle       map[string]bool      // VIPs that get no route for lack of backends
	warned     map[string]bool      // problems of aggregates
	barred     map[string]bool      // VIPs whose address another machine may have
	served     map[string]bool      // VIPs that the kernel must serve for routers
	leaving    map[string]time.Time // served VIPs without a route, and when the kernel may forget them
	routes     []route              // sorted by address

	kernel    []netip.Addr // VIPs that the kernel served at the last announcement, sorted
	worse     int          // at the last announcement
	discarded discarded
	waiting   time.Time // since when the first sessions wait for the kernel
	open      bool      // the first sessions were opened
	gateways  *gateways

	// refused has the routes whose VIPs the kernel refused, and withheld all that are not announced.
	refused, withheld map[netip.Addr]error

	addresses addressBook
	near      map[netip.Addr]string // the interface of each router on a link of the node
	links     []string              // interfaces on which packets of routers arrive, sorted
	node      bgp.Node
	peers     []bgp.Peer
	names     map[netip.Addr]string // BGPPeer of each router
	faults    []model.Session       // sessions that cannot be opened

	told       map[netip.Addr]bgp.Session // sessions at the last event
	report     *peerReports
	counts     counts
	acceptance acceptance
}

func newRouting(config Config) *routing {
	r := &routing{
		config: config, leaving: map[string]time.Time{}, told: map[netip.Addr]bgp.Session{},
		report: newPeerReports(), gateways: &gateways{},
	}
	if config.BGP != nil {
		r.gateways.read, r.addresses.network = config.BGP.Network.DefaultGateways, config.BGP.Network
	}
	if config.BGP != nil && !config.Isolated {
		r.bgp = *config.BGP
	}
	return r
}

// planRoutes finds the routers, and the VIPs that the kernel must serve for them: see serve.
func (s *Speaker) planRoutes(
	vips []*v1alpha1.VIP, machines []plan.Machine, candidates []plan.Candidacy, now time.Time,
) (names map[string]bool, again time.Duration) {
	r, peers := s.routing, s.routing.peers
	r.findPeers(machines, s.interfaces, s.own)
	aggregates := len(r.discarded.networks)+len(r.warned) > 0
	r.outdated = r.outdated || !maps.Equal(r.barred, s.occupants.barred) ||
		aggregates && (!model.Same(r.machines, machines) || !slices.Equal(peers, r.peers))
	r.barred, r.machines = s.occupants.barred, machines
	return r.serve(vips, candidates, now)
}

// announceRoutes announces the VIPs that the kernel serves, after the speaker has seen the cluster.
func (s *Speaker) announceRoutes(
	ctx context.Context, parts []*plan.Part, outcome datapath.Outcome, status election.Status,
) {
	if s.routing.noteBackends(parts) {
		s.Notify()
	}
	if s.routed = outcome.Routed; status.Settled {
		s.routing.noteFailures(outcome)
		s.routing.announce(ctx, outcome.Routed, cutOff(status))
		s.routing.askRouters(status.Speakers)
	}
}

// serve returns the names of the VIPs that the kernel must serve for routers, and when to call it
// again. A VIP that this node may no longer serve stays for a moment.
func (r *routing) serve(
	vips []*v1alpha1.VIP, candidates []plan.Candidacy, now time.Time,
) (names map[string]bool, again time.Duration) {
	if r.bgp.Router == nil {
		return nil, 0
	}
	if r.open {
		again = lookEvery
	}
	if !r.outdated && len(r.leaving) == 0 && model.Same(r.vips, vips) && model.Same(r.candidates, candidates) {
		return r.served, again
	}
	r.vips, r.candidates, r.outdated = vips, candidates, false
	served, routes, shapes := map[string]bool{}, []route(nil), plan.Shapes(vips, r.machines, r.listPeers())
	r.warnOfShapes(shapes)
	for i, vip := range vips {
		rank, announces := candidates[i].Ranks[r.config.Node]
		addr, err := netip.ParseAddr(vip.Spec.Address)
		admitted := err == nil && !r.barred[vip.Name]
		if admitted && announces {
			routes = append(routes, route{
				Route: bgp.Route{VIP: addr, Rank: rank, Communities: join(vip.Spec.Communities)},
				Shape: shapes[i], vip: vip,
				alone: len(candidates[i].Ranks) == 1 && !vip.Spec.WithdrawWithoutBackends,
			})
		}
		switch until, leaves := r.leaving[vip.Name]; {
		case admitted && candidates[i].Serves(r.config.Node) && !r.idle[vip.Name]:
			served[vip.Name] = true
			delete(r.leaving, vip.Name)
		case !leaves && r.served[vip.Name]:
			served[vip.Name], r.leaving[vip.Name] = true, now.Add(afterglow)
		case now.Before(until):
			served[vip.Name] = true
		}
	}
	for name, until := range r.leaving {
		if !served[name] {
			delete(r.leaving, name)
		} else if left := max(until.Sub(now), time.Millisecond); again == 0 || left < again {
			again = left
		}
	}
	slices.SortFunc(routes, func(a, b route) int { return a.VIP.Compare(b.VIP) })
	if r.routes = routes; !maps.Equal(r.served, served) {
		r.served = served
	}
	return r.served, again
}

func join(communities []v1alpha1.Community) string {
	texts := make([]string, len(communities))
	for i, community := range communities {
		texts[i] = string(community)
	}
	return strings.Join(texts, ",")
}

// announce announces exactly the VIPs that the kernel serves. worse is added to the rank of all
// routes.
func (r *routing) announce(ctx context.Context, kernel []netip.Addr, worse int) {
	if r.bgp.Router == nil || !r.open && len(r.peers) == 0 {
		return
	}
	if !r.open {
		awaited := func(route route) bool { return !model.Has(kernel, route.VIP) && r.refused[route.VIP] == nil }
		if r.waiting.IsZero() {
			r.waiting = time.Now()
		}
		if slices.ContainsFunc(r.routes, awaited) && time.Since(r.waiting) < firstRoutes {
			return
		}
		r.open = true
	}
	r.kernel, r.worse = kernel, worse
	routes := r.compose(kernel, worse)
	if err := r.bgp.Router.Set(r.node, r.peers, routes); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot announce all VIPs by BGP, will retry")
	}
	r.noteWithheld()
	r.config.Metrics.routed(len(routes)-len(r.bgp.Router.Withheld()), r.sessions())
}

// retain withdraws the routes that the kernel is about to forget.
func (r *routing) retain(ctx context.Context, planned []netip.Addr, worse int) {
	if r.open && !slices.Equal(r.kernel, planned) {
		r.announce(ctx, slices.DeleteFunc(slices.Clone(r.kernel),
			func(vip netip.Addr) bool { return !model.Has(planned, vip) }), worse)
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
	case <-time.After(afterglow):
	}
}

// announces reports whether the node has announced VIPs by BGP.
func (r *routing) announces() bool { return r.open && len(r.routes) > 0 }

// cutOff returns the rank of a node that may lack the rest of the cluster, and 0 for any other. If
// most nodes are really dead, the others have the same rank, and routers use all of them.
func cutOff(status election.Status) int {
	silent := 0
	for _, since := range status.SilentFor {
		if since > cutOffAfter {
			silent++
		}
	}
	if silent > len(status.SilentFor)/2 {
		return plan.RankCutOff
	}
	return 0
}
