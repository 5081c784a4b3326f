package speaker

import (
	"cmp"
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
}

// BGP connects a speaker with routers.
type BGP struct {
	Peers  Peers
	Router Router
	// Gateways lists the default gateways of the node, sorted.
	Gateways func() ([]netip.Addr, error)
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
	barred     map[string]bool      // VIPs whose address another machine may have
	served     map[string]bool      // VIPs that the kernel must serve for routers
	leaving    map[string]time.Time // served VIPs without a route, and when the kernel may forget them
	routes     []bgp.Route          // of all served VIPs but the leaving ones, sorted by address

	kernel   []netip.Addr // VIPs that the kernel served at the last announcement, sorted
	waiting  time.Time    // since when the first sessions wait for the kernel
	open     bool         // the first sessions were opened
	gateways *gateways

	// refused has the routes whose VIPs the kernel refused, and withheld all that are not announced.
	refused, withheld map[netip.Addr]error

	node   bgp.Node
	peers  []bgp.Peer
	names  map[netip.Addr]string // BGPPeer of each router
	faults []model.Session       // sessions that cannot be opened

	told   map[netip.Addr]bgp.Session // sessions at the last event
	report *peerReports
}

func newRouting(config Config) *routing {
	r := &routing{
		config: config, leaving: map[string]time.Time{}, told: map[netip.Addr]bgp.Session{},
		report: newPeerReports(), gateways: &gateways{},
	}
	if config.BGP != nil {
		r.gateways.read = config.BGP.Gateways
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
	s.routing.findPeers(machines, s.interfaces, s.own)
	if barred := s.occupants.barred; !maps.Equal(s.routing.barred, barred) {
		s.routing.barred, s.routing.candidates = barred, nil
	}
	return s.routing.serve(vips, candidates, now)
}

// announceRoutes announces the VIPs that the kernel serves, after the speaker has seen the cluster.
func (s *Speaker) announceRoutes(
	ctx context.Context, outcome datapath.Outcome, status election.Status,
) {
	if s.routed = outcome.Routed; status.Settled {
		s.routing.noteFailures(outcome)
		s.routing.announce(ctx, outcome.Routed, cutOff(status))
	}
}

// serve returns the names of the VIPs that the kernel must serve for routers, and when to call it
// again. A VIP that this node no longer announces stays for a moment.
func (r *routing) serve(
	vips []*v1alpha1.VIP, candidates []plan.Candidacy, now time.Time,
) (names map[string]bool, again time.Duration) {
	if r.bgp.Router == nil {
		return nil, 0
	}
	if r.open {
		again = lookEvery
	}
	if len(r.leaving) == 0 && model.Same(r.vips, vips) && model.Same(r.candidates, candidates) {
		return r.served, again
	}
	r.vips, r.candidates = vips, candidates
	served, routes := map[string]bool{}, []bgp.Route(nil)
	for i, vip := range vips {
		rank, announces := candidates[i].Ranks[r.config.Node]
		addr, err := netip.ParseAddr(vip.Spec.Address)
		switch until, leaves := r.leaving[vip.Name]; {
		case err != nil:
		case announces && !r.barred[vip.Name]:
			served[vip.Name] = true
			delete(r.leaving, vip.Name)
			routes = append(routes,
				bgp.Route{VIP: addr, Rank: rank, Communities: join(vip.Spec.Communities)})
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
	slices.SortFunc(routes, func(a, b bgp.Route) int { return a.VIP.Compare(b.VIP) })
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
		if r.waiting.IsZero() {
			r.waiting = time.Now()
		}
		if len(kernel)+len(r.refused) < len(r.routes) && time.Since(r.waiting) < firstRoutes {
			return
		}
		r.open = true
	}
	r.kernel = kernel
	routes := make([]bgp.Route, 0, len(r.routes))
	for _, route := range r.routes {
		if model.Has(kernel, route.VIP) {
			route.Rank += worse
			routes = append(routes, route)
		}
	}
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

// sessions returns the state of all sessions that BGPPeers ask for, sorted by BGPPeer.
func (r *routing) sessions() []model.Session {
	if r.bgp.Router == nil || len(r.peers)+len(r.faults) == 0 {
		return nil
	}
	out := slices.Clone(r.faults)
	for _, session := range r.bgp.Router.Sessions() {
		if name := r.names[session.Router]; name != "" {
			out = append(out, model.Session{
				Peer: name, Router: session.Router, Since: session.Since.UTC().Truncate(time.Second),
				Local: session.Local, Problem: session.Problem, NoIPv4: session.NoIPv4, NoIPv6: session.NoIPv6,
			})
		}
	}
	slices.SortFunc(out, func(a, b model.Session) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), a.Router.Compare(b.Router))
	})
	return out
}
