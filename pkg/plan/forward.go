package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// forwarding decides how the packets of a frontend reach its backends. If the requested way is
// impossible, packets are masqueraded and the error says why: connections that hide the client's
// address are better than no connections.
func (s *Snapshot) forwarding(
	frontend *v1alpha1.Frontend, members []member, scheduler model.Scheduler,
) (model.Forwarding, error) {
	var forwarding model.Forwarding
	switch frontend.Forwarding {
	case "", v1alpha1.ForwardMasquerade, v1alpha1.ForwardServiceProxy: // see Frontend.IsDelegated
		return model.Masquerade, nil
	case v1alpha1.ForwardDirect:
		forwarding = model.Direct
	case v1alpha1.ForwardTunnel:
		forwarding = model.Tunnel
	case v1alpha1.ForwardTransparent:
		if !onPods(frontend) && frontend.Backends.Kind == v1alpha1.BackendStatic {
			return model.Masquerade, errors.New("forwarding Transparent is for pods and nodes: if the " +
				"listed addresses have the VIP, use Direct or Tunnel, otherwise Masquerade")
		}
		forwarding = model.Tunnel // for nodes; see below for pods
	default:
		return model.Masquerade, fmt.Errorf("forwarding %q is not one of Masquerade, Direct, "+
			"Tunnel, Transparent, ServiceProxy: set it to one of them in the pool or by annotation fairlead.dev/forwarding",
			frontend.Forwarding)
	}
	if s.Isolated {
		return model.Masquerade, fmt.Errorf("forwarding %s does not work from an isolated network "+
			"namespace: run the speakers with --placement=host", frontend.Forwarding)
	}
	if frontend.Forwarding == v1alpha1.ForwardTransparent && onPods(frontend) {
		return model.Masquerade, s.canShowClients(frontend, scheduler)
	}
	for _, m := range members {
		if m.addr.Port() != uint16(frontend.Port) {
			return model.Masquerade, fmt.Errorf("forwarding %s leaves the port as it is, and "+
				"backend %s listens on another one: use one port for both, or forwarding "+
				"Masquerade",
				frontend.Forwarding, m.addr)
		}
		if !s.canHaveVIP(frontend, m) {
			return model.Masquerade, fmt.Errorf("forwarding %s needs backends that have the VIP "+
				"themselves, and %s is a pod: use backends of kind Nodes or pods on the host's "+
				"network, or forwarding Masquerade", frontend.Forwarding, m.addr)
		}
	}
	return forwarding, nil
}

// canHaveVIP reports whether a backend can have the VIP on its own interface. The speaker of a node
// adds the VIP there. The owner of a Static backend adds the VIP by hand.
func (s *Snapshot) canHaveVIP(frontend *v1alpha1.Frontend, m member) bool {
	if !onPods(frontend) {
		return frontend.Backends.Kind != v1alpha1.BackendNodePort
	}
	return s.directory.has(m.node, m.addr.Addr())
}

// receiver returns this node's role as a backend of a frontend, and nil if this node is no backend.
// Packets to the VIP are for the receiver's own sockets. IPVS on the receiver would forward the
// packets again, in a circle. The holder alone decides whether a receiver gets connections.
func (s *Snapshot) receiver(
	key model.Frontend, forwarding model.Forwarding, members []member,
) *model.DSRBackend {
	i := slices.IndexFunc(members, func(m member) bool {
		return m.readiness != notServing && s.directory.has(s.Node, m.addr.Addr())
	})
	if i < 0 {
		return nil
	}
	receiver := model.DSRBackend{Frontend: key}
	if forwarding == model.Tunnel {
		receiver.TunnelEndpoint = members[i].addr.Addr()
	}
	return &receiver
}

// avoidClosures masquerades connections to the nodes whose tunnels fail their trials.
func (f *frontendPlan) avoidClosures(s *Snapshot) {
	f.wraps = true
	for _, machine := range s.directory.closed {
		closed := machine.TunnelFailures.Of(f.server.Frontend)
		if closed == "" || machine.Name == s.Node {
			continue
		}
		for i, backend := range f.server.Backends {
			if slices.Contains(machine.Addresses, backend.Addr.Addr()) {
				f.server.Backends[i].Forwarding = model.Masquerade
				f.forwardingProblem = fmt.Errorf("node %s sees this node as its client, because it takes no "+
					"packets in tunnels: %s", machine.Name, closed)
			}
		}
	}
}

// passesOn returns the interface through which a standby reaches the holder of a VIP, if the VIP is in
// no network there. Otherwise the node has a route anyway.
func (s *Snapshot) passesOn(vip *v1alpha1.VIP, addr netip.Addr) string {
	if len(vip.Spec.Interfaces) == 0 || !vip.Spec.OnLAN() ||
		slices.ContainsFunc(s.Interfaces, func(item model.Interface) bool { return inNetworkOf(item, addr) }) {
		return ""
	}
	name, _ := Interface(s.Interfaces, addr, vip.Spec.Interfaces) // the node may lack it
	return name
}

// source chooses the source address for packets to the backends of a frontend. Nodes and listed
// addresses see the VIP if the VIP is in a network of this node: answers to the VIP then take the
// same way as answers to the node.
func (s *Snapshot) source(frontend *v1alpha1.Frontend, vip netip.Addr) model.SNATSource {
	switch {
	case onPods(frontend) && isLocal(frontend):
		return model.FromClient
	case onPods(frontend):
		return model.FromNode
	}
	for _, candidate := range s.Interfaces {
		containsVIP := func(p netip.Prefix) bool { return p.Contains(vip) }
		if slices.ContainsFunc(candidate.Prefixes, containsVIP) {
			return model.FromVIP
		}
	}
	return model.FromNode
}

// translations lists the backends that see another source address than the node's.
func translations(
	key model.Frontend, backends []model.Backend, source model.SNATSource,
) (out []model.SNAT) {
	if source == model.FromNode {
		return nil
	}
	for _, backend := range backends {
		if backend.Forwarding == model.Masquerade {
			out = append(out, model.SNAT{
				VIP: key.Addr, Proto: key.Proto, Backend: backend.Addr, Source: source,
			})
		}
	}
	return out
}

// applySettings sets the forwarding, weight and connection limit of the backends that are members.
// The last resort is always masqueraded, and backends that only drain keep their settings.
func applySettings(
	backends []model.Backend, members []member, frontend *v1alpha1.Frontend,
	forwarding model.Forwarding,
) {
	weights := weightsOf(members, frontend.Backends)
	for i, backend := range backends {
		_, isMember := slices.BinarySearchFunc(members, backend,
			func(m member, b model.Backend) int { return m.addr.Compare(b.Addr) })
		if !isMember {
			continue
		}
		backends[i].Forwarding = forwarding
		if weight, configured := weights[backend.Addr]; configured {
			backends[i].Weight *= weight
		}
		if frontend.Backends != nil {
			backends[i].MaxConnections = uint32(frontend.Backends.MaxConnections)
		}
	}
}

// weightsOf returns the weights of the members that the pool lists by node name or by address.
func weightsOf(members []member, backends *v1alpha1.Backends) map[netip.AddrPort]uint16 {
	if backends == nil || len(backends.Weights) == 0 {
		return nil
	}
	byAddr := map[netip.Addr]uint16{}
	for name, weight := range backends.Weights {
		if addr, err := netip.ParseAddr(name); err == nil {
			byAddr[addr] = uint16(weight)
		}
	}
	out := map[netip.AddrPort]uint16{}
	for _, m := range members {
		if weight, found := backends.Weights[m.node]; found && m.node != "" {
			out[m.addr] = uint16(weight)
		} else if weight, found := byAddr[m.addr.Addr()]; found {
			out[m.addr] = weight
		}
	}
	return out
}
