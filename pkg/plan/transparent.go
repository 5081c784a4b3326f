package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// ErrSkipsNetfilter says why pods cannot see their clients with Snapshot.SkipsNetfilter.
var ErrSkipsNetfilter = errors.New("network plugin Cilium sends answers of pods past netfilter (eBPF host routing), so " +
	"clients would not get them: set bpf.hostLegacyRouting=true in the values of Cilium, or forwarding " +
	"Masquerade")

// transparent is the part of a frontend's plan that lets pods of all nodes see their clients: the
// services for clients outside the cluster and for unwrapped packets (see model.Frontend.Outside).
// All nodes compute the same choice of pod, so a connection continues through any node.
type transparent struct {
	services []model.VirtualService
	uplinks  []string
	carriers []model.PodTunnel
}

func (t *transparent) addTo(p *VIPPlan) {
	p.State.VirtualServices = append(p.State.VirtualServices, t.services...)
	p.shared.Uplinks = append(p.shared.Uplinks, t.uplinks...)
	p.shared.PodTunnels = append(p.shared.PodTunnels, t.carriers...)
}

// isTransparent reports whether pods of all nodes shall see the client. With externalTrafficPolicy
// Local only pods of the holder serve, and see the client anyway.
func (s *Snapshot) isTransparent(frontend *v1alpha1.Frontend) bool {
	return frontend.Forwarding == v1alpha1.ForwardTransparent && onPods(frontend) &&
		!isLocal(frontend)
}

// canShowClients returns why pods of other nodes cannot see the client.
func (s *Snapshot) canShowClients(frontend *v1alpha1.Frontend, scheduler model.Scheduler) error {
	switch {
	case !s.isTransparent(frontend):
		return nil
	case s.SkipsNetfilter:
		return ErrSkipsNetfilter
	case scheduler.Name == model.MaglevByPort.Name:
		return nil
	}
	return fmt.Errorf("forwarding Transparent needs scheduler mh, by which all nodes choose the same "+
		"pod, and the scheduler is %s: set mh, or forwarding Masquerade", scheduler.Name)
}

// showClients plans the services of a frontend whose pods see the client. Pods of a node that takes
// no tunnels see this node.
func (f *frontendPlan) showClients(s *Snapshot, members []member) {
	key := f.server.Frontend
	own := s.ownEnd(key.Addr.Is4())
	out := &transparent{uplinks: s.uplinks(key.Addr)}
	outside, unwrapped := f.server, f.server
	outside.Frontend, unwrapped.Frontend = key.Outside(), key.Decap()
	// For services with a mark, persistence keeps the port of the VIP, and pods may listen on another.
	// With session affinity mh picks the pod by the client's address alone.
	outside.Persistence, unwrapped.Persistence = 0, 0
	outside.Backends, unwrapped.Backends = slices.Clone(f.server.Backends), nil
	for i, backend := range outside.Backends {
		pod := backend.Addr.Addr()
		machine := f.locate(s, backend.Addr, members)
		if machine == nil {
			continue
		}
		closed := machine.TunnelFailures.Of(key)
		if machine.Name == s.Node {
			if closed != "" && f.routed {
				f.forwardingProblem = fmt.Errorf("pods of node %s see other nodes as their client, "+
					"because their node takes no packets in tunnels: %s", machine.Name, closed)
			}
			backend.MaxConnections = 0 // the sender of the packet counts
			unwrapped.Backends = append(unwrapped.Backends, backend)
			continue
		}
		end := firstOf(machine.TunnelEndpoints, key.Addr.Is4())
		if !own.IsValid() || !end.IsValid() || closed != "" {
			if why := cmp.Or(machine.TunnelError, closed); why != "" {
				f.forwardingProblem = fmt.Errorf("pods of node %s see this node as their client, "+
					"because their node takes no packets in tunnels: %s", machine.Name, why)
			}
			continue
		}
		outside.Backends[i].Forwarding = model.Tunnel
		if pod != end { // else the pod is on the host's network
			out.carriers = append(out.carriers, model.PodTunnel{Pod: pod, Endpoint: end})
		}
	}
	f.translations = translations(key, unwrapped.Backends, model.FromClient)
	f.showsClient = true
	if !own.IsValid() {
		f.forwardingProblem = fmt.Errorf("forwarding Transparent needs an address of node %s in the "+
			"VIP's family: add one, or use forwarding Masquerade", s.Node)
		return
	}
	f.end = own
	out.carriers = append(out.carriers, model.PodTunnel{Pod: unspecified(own.Is4()), Endpoint: own})
	out.services = []model.VirtualService{outside}
	if len(unwrapped.Backends) > 0 {
		out.services = append(out.services, unwrapped)
	}
	f.transparent = out
}

// ownEnd returns this node's address for packets in tunnels.
func (s *Snapshot) ownEnd(is4 bool) netip.Addr {
	return cmp.Or(s.directory.byName[s.Node], &NodeInfo{}).Address(is4)
}

// Address returns the address of a node for packets from and to other nodes. A node whose Node object
// lists no address of the family may still have one.
func (m *NodeInfo) Address(is4 bool) netip.Addr {
	return cmp.Or(firstOf(m.Addresses, is4), firstOf(m.Own, is4))
}

func unspecified(is4 bool) netip.Addr {
	if is4 {
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

func firstOf(addresses []netip.Addr, is4 bool) netip.Addr {
	i := slices.IndexFunc(addresses, func(a netip.Addr) bool {
		return a.Is4() == is4 && a.IsGlobalUnicast()
	})
	if i < 0 {
		return netip.Addr{}
	}
	return addresses[i]
}

// uplinks returns the interfaces through which clients outside the cluster reach a VIP: the
// interfaces with the network of the VIP, of this node, or of a router.
func (s *Snapshot) uplinks(vip netip.Addr) (names []string) {
	known := append([]netip.Addr{vip, s.ownEnd(vip.Is4())}, s.Routers...)
	for _, item := range s.Interfaces {
		if slices.ContainsFunc(known, func(addr netip.Addr) bool {
			return addr.Zone() == item.Name || inNetworkOf(item, addr)
		}) {
			names = append(names, item.Name)
		}
	}
	return names
}

func inNetworkOf(item model.Interface, addr netip.Addr) bool {
	return slices.ContainsFunc(item.Prefixes, func(p netip.Prefix) bool { return p.Contains(addr) })
}
