package plan

import (
	"cmp"
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// A node that may not serve a VIP is lean for it. It keeps only what it needs as the node of a backend: the
// VIP for packets that keep their addresses, and its own pods for packets in tunnels. It also keeps source
// ranges, by which it chooses the source address for its pods as clients.

// leanness is what decides whether a node is lean for a VIP that it does not serve.
type leanness struct {
	labels           map[string]string
	resting, reports bool
}

func (s *Snapshot) leanness() leanness {
	return leanness{cmp.Or(s.directory.byName[s.Node], &NodeInfo{}).Labels, s.Resting, s.Reports}
}

// isLean reports whether the node neither serves a VIP nor stands by. The node that reports a VIP by BGP
// needs the health of all backends.
func (s *Snapshot) isLean(vip *v1alpha1.VIP) bool {
	if s.Held[vip.Name] || s.Routed[vip.Name] {
		return false
	}
	self := s.directory.byName[s.Node]
	return s.Resting || self != nil && (vip.Spec.OnLAN() || !s.Reports) && labelProblem(vip, self.Labels).Found()
}

// mayConcern reports whether a lean node may need anything for a frontend. It saves a resting node the plans of
// all other frontends.
func (s *Snapshot) mayConcern(key model.Frontend, frontend *v1alpha1.Frontend) bool {
	if frontend.IsDelegated() {
		return false // the service proxy applies the source ranges
	}
	if restricted := len(frontend.ClientRanges()) > 0; restricted || frontend.Forwarding == "" ||
		frontend.Forwarding == v1alpha1.ForwardMasquerade {
		return restricted
	}
	_, had := s.previousBackends(key)
	return had || !onPods(frontend) || slices.ContainsFunc(s.Slices(serviceOf(frontend)), func(slice *discoveryv1.EndpointSlice) bool {
		return slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool {
			return e.NodeName == nil || *e.NodeName == s.Node
		})
	})
}

// ownChecks returns the health checks that a lean node needs. Other nodes may not be admitted to its pods, and
// need its verdicts. A packet in a tunnel does not name its pod, so a node with several pods chooses again. If all
// of them fail, the holder sends nothing or wants them all.
func (s *Snapshot) ownChecks(frontend *v1alpha1.Frontend, members []member, checked []CheckedBackend) []CheckedBackend {
	own := map[netip.AddrPort]bool{}
	for _, m := range members {
		if m.node == s.Node {
			own[m.addr] = true
		}
	}
	checked = slices.DeleteFunc(checked, func(c CheckedBackend) bool { return !own[c.Backend] })
	if len(checked) == 0 || !s.isTransparent(frontend) {
		return nil
	}
	if !slices.ContainsFunc(checked, func(c CheckedBackend) bool { return !c.Down }) {
		for i := range checked {
			checked[i].Down = false
		}
	}
	return checked
}

// keepOwn cuts a frontend down to what a lean node receives. A pod that is not ready yet keeps the frontend,
// so that the tunnel is tried before the pod gets connections.
func (f *frontendPlan) keepOwn(s *Snapshot, members []member) {
	f.forwardingProblem = nil
	if f.receiver != nil {
		return
	}
	var own []model.Backend
	if t := f.transparent; t != nil && len(t.services) > 1 {
		own = t.services[1].Backends
	}
	if f.transparent == nil || len(own) == 0 && !slices.ContainsFunc(members, func(m member) bool { return m.node == s.Node }) {
		*f = frontendPlan{
			unneeded: true, server: model.VirtualService{Frontend: f.server.Frontend}, ranges: f.ranges, barred: f.barred,
			count: f.count, shortfall: f.shortfall, places: f.places,
		}
		return
	}
	isOther := func(addr netip.AddrPort) bool {
		_, found := slices.BinarySearchFunc(own, model.Backend{Addr: addr}, model.Backend.Compare)
		return !found
	}
	for _, server := range []*model.VirtualService{&f.server, &f.transparent.services[0]} {
		server.Backends = slices.DeleteFunc(server.Backends, func(b model.Backend) bool { return isOther(b.Addr) })
	}
	for _, drains := range []*[]Drain{&f.draining, &f.overdue} {
		*drains = slices.DeleteFunc(*drains, func(d Drain) bool { return isOther(d.Backend) })
	}
	f.transparent.carriers = slices.DeleteFunc(f.transparent.carriers, func(c model.PodTunnel) bool { return c.Endpoint != f.end })
}

// IsBackendOnly reports whether the part has only what the node needs as the node of backends.
func (p *VIPPlan) IsBackendOnly() bool { return p.lean }

// IsEmpty reports whether a part needs nothing in the kernel.
func (p *VIPPlan) IsEmpty() bool {
	return len(p.State.VirtualServices)+len(p.State.DSRBackends)+len(p.State.SourceRanges) == 0 && p.passOn == ""
}
