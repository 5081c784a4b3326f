package speaker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/bgp"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/reason"
)

// route is a VIP that this node should announce.
type route struct {
	bgp.Route // for the single address, to all routers
	plan.Shape
	vip   *v1alpha1.VIP
	alone bool // no other node announces the VIP, and the pool tells of no other site
}

var errNoBackend = errors.New(reason.Idle.Sentence)

// noteBackends records the VIPs that get no route for lack of healthy backends, and reports whether these
// are others than before. parts has the plan of each VIP of the last call of serve.
func (r *routing) noteBackends(parts []*plan.Part) (changed bool) {
	idle := map[string]bool{}
	for i, vip := range r.vips {
		if !vip.Spec.WithdrawWithoutBackends {
			continue
		}
		if _, announces := r.candidates[i].Ranks[r.config.Node]; announces && !parts[i].HasBackends() {
			idle[vip.Name] = true
		}
	}
	if changed = !maps.Equal(r.idle, idle); changed {
		r.idle, r.outdated = idle, true
	}
	return changed
}

// compose returns the routes for the VIPs that the kernel serves.
func (r *routing) compose(kernel []netip.Addr, worse int) []bgp.Route {
	routes, aggregates := make([]bgp.Route, 0, len(r.routes)), map[netip.Prefix]bgp.Route{}
	for _, route := range r.routes {
		only, some := r.routersOf(route.vip)
		if !some || r.idle[route.vip.Name] || !model.Has(kernel, route.VIP) {
			continue
		}
		single := route.Route
		if single.Rank, single.Only = single.Rank+worse, only; route.Aggregate.IsValid() {
			aggregates[route.Aggregate] = merge(aggregates[route.Aggregate], single)
		}
		if route.Single {
			routes = append(routes, single)
		}
	}
	networks := slices.SortedFunc(maps.Keys(aggregates), netip.Prefix.Compare)
	r.discard(networks)
	for _, network := range networks {
		whole := aggregates[network]
		whole.VIP, whole.Bits = network.Addr(), network.Bits()
		routes = append(routes, whole)
	}
	return routes
}

// merge adds a VIP to its aggregate, which has the worst rank of its VIPs, and all their routers and
// communities.
func merge(whole, part bgp.Route) bgp.Route {
	if !whole.VIP.IsValid() {
		return part
	}
	union := func(a, b string) string {
		if a == b || a == "" || b == "" {
			return cmp.Or(a, b)
		}
		return strings.Join(slices.Compact(slices.Sorted(strings.SplitSeq(a+","+b, ","))), ",")
	}
	if whole.Only == "" || part.Only == "" {
		whole.Only, part.Only = "", ""
	}
	whole.Rank, whole.Only = max(whole.Rank, part.Rank), union(whole.Only, part.Only)
	whole.Communities = union(whole.Communities, part.Communities)
	return whole
}

// routersOf returns bgp.Route.Only for a VIP, and false if the node has none of its routers.
func (r *routing) routersOf(vip *v1alpha1.VIP) (only string, some bool) {
	if len(vip.Spec.BGPPeers) == 0 {
		return "", true
	}
	var routers []string
	for _, peer := range r.peers {
		if slices.Contains(vip.Spec.BGPPeers, r.names[peer.Router]) {
			routers = append(routers, peer.Router.String())
		}
	}
	return strings.Join(routers, ","), len(routers) > 0
}

// discarded is what the kernel drops for aggregates.
type discarded struct {
	networks []netip.Prefix
	links    []string
	at       time.Time
	err      error
}

// discard keeps packets for unused addresses of aggregates from going back to the routers. It repeats
// its work, because other programs remove routing rules. An error must not take the route from the VIPs.
func (r *routing) discard(networks []netip.Prefix) {
	last := r.discarded
	current := len(networks) == 0 || slices.Equal(last.links, r.links) && time.Since(last.at) < lookEvery
	if !last.at.IsZero() && slices.Equal(last.networks, networks) && current {
		return
	}
	err := r.bgp.Network.Discard(networks, r.links)
	r.discarded = discarded{networks, r.links, time.Now(), err}
	if i := slices.IndexFunc(r.routes, func(r route) bool { return r.Aggregate.IsValid() }); i >= 0 &&
		err != nil && last.err == nil {
		r.warn(r.routes[i].vip, fmt.Errorf("packets for unused addresses of the aggregate go back to the "+
			"router: %w: remove spec.aggregate from the pool", err))
	}
}

// warnOfShapes makes one event for each aggregate that cannot be announced.
func (r *routing) warnOfShapes(shapes []plan.Shape) {
	warned := map[string]bool{}
	for i, shape := range shapes {
		if shape.Problem == nil {
			continue
		}
		text := shape.Problem.Error()
		if !r.warned[text] && !warned[text] {
			r.warn(r.vips[i], shape.Problem)
		}
		warned[text] = true
	}
	r.warned = warned
}

func (r *routing) warn(vip *v1alpha1.VIP, problem error) {
	r.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonFailed,
		fmt.Sprintf("node %s: %v", r.config.Node, problem))
}
