package plan

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// A node sends all tunnels for one backend address to one node (model.PodTunnel), whichever VIP they
// belong to. But an EndpointSlice may be out of date, and name another node than the EndpointSlice of
// another Service does. Then the better evidence wins. The other Service masquerades connections to this
// address, because that needs no node. With equal evidence both do.

// place is what one VIP believes about the node of a backend.
type place struct {
	backend  netip.Addr
	node     string // empty: the backend takes tunnels itself
	evidence int
}

// Kinds of evidence, which add up. Network plugins may ignore the pod networks of nodes.
const (
	inPodNetwork = 1 << iota
	byKubernetes // Kubernetes made the EndpointSlice
	livesThere   // and the pod is ready, so no other pod has got its address
	byOperator   // a pool lists the backend
)

func (p place) compare(other place) int {
	return cmp.Or(p.backend.Compare(other.backend), cmp.Compare(p.node, other.node),
		cmp.Compare(p.evidence, other.evidence))
}

// locate returns the node of a pod, or nil if the node is unknown or in doubt.
func (f *frontendPlan) locate(s *Snapshot, pod netip.AddrPort, members []member) *NodeInfo {
	var m member // a pod that left its Service is no member
	if i, found := slices.BinarySearchFunc(members, pod, func(m member, addr netip.AddrPort) int {
		return m.addr.Compare(addr)
	}); found {
		m = members[i]
	}
	addr := pod.Addr()
	machine := s.directory.byName[m.node]
	for i := 0; m.node == "" && machine == nil && i < len(s.Nodes); i++ {
		if s.Nodes[i].hasPodNetwork(addr) {
			machine = &s.Nodes[i]
		}
	}
	if machine == nil {
		return nil
	}
	node, disputed := s.disputed[addr]
	wrong := disputed && node != machine.Name
	if !m.isByKubernetes() && s.isOtherNode(addr, machine.Name) {
		wrong = true
	} else {
		f.places = append(f.places, place{addr, machine.Name, evidence(m, machine, addr)})
	}
	if !wrong {
		return machine
	}
	if m.node != "" && m.readiness == ready {
		f.forwardingProblem = fmt.Errorf("backend %s does not see its clients, because EndpointSlice %s "+
			"puts it on node %s, and other objects of the cluster put this address elsewhere: correct "+
			"nodeName of the endpoint, or remove the endpoint", addr, m.slice.Name, m.node)
	}
	return nil
}

func (m member) isByKubernetes() bool { return m.slice != nil && isTrusted(m.slice) }

func (m *NodeInfo) hasPodNetwork(pod netip.Addr) bool {
	return slices.ContainsFunc(m.PodNetworks, func(p netip.Prefix) bool { return p.Contains(pod) })
}

// isOtherNode reports whether an address belongs to a node other than the named one.
func (s *Snapshot) isOtherNode(addr netip.Addr, node string) bool {
	owner := s.directory.byAddress[addr]
	return owner != nil && owner.Name != node
}

func evidence(m member, machine *NodeInfo, pod netip.Addr) (sum int) {
	if machine.hasPodNetwork(pod) {
		sum += inPodNetwork
	}
	if m.isByKubernetes() && m.node != "" {
		sum += byKubernetes
		if m.readiness == ready {
			sum += livesThere
		}
	}
	return sum
}

// tunnelEnds returns the places of backends that are no nodes, and take tunnels themselves.
func tunnelEnds(members []member, forwarding model.Forwarding) (places []place) {
	for _, m := range members {
		if forwarding == model.Tunnel && m.node == "" {
			places = append(places, place{backend: m.addr.Addr(), evidence: byOperator})
		}
	}
	return places
}

// disputes returns the node of each backend about which the parts disagree, or "" if no node wins.
func disputes(parts []*VIPPlan) map[netip.Addr]string {
	best, disputed := map[netip.Addr]place{}, map[netip.Addr]string{}
	for _, part := range parts {
		for _, p := range part.places {
			known, exists := best[p.backend]
			differs := exists && known.node != p.node
			switch {
			case !exists || p.evidence > known.evidence:
				best[p.backend] = p
			case differs && p.evidence == known.evidence:
				best[p.backend] = place{backend: p.backend, evidence: p.evidence}
			}
			if differs {
				disputed[p.backend] = ""
			}
		}
	}
	for backend := range disputed {
		disputed[backend] = best[backend].node
	}
	return disputed
}

// settleDisputes plans the VIPs again whose backends are newly in dispute, or no longer.
func (p *Planner) settleDisputes(snapshot Snapshot, parts []*VIPPlan) []*VIPPlan {
	moved := false
	for old, now := range Changes(p.result.VIPPlans, parts) {
		moved = moved || !slices.Equal(cmp.Or(old, &VIPPlan{}).places, cmp.Or(now, &VIPPlan{}).places)
	}
	if !moved {
		return parts
	}
	before := p.disputed
	p.disputed = disputes(parts)
	if maps.Equal(before, p.disputed) {
		return parts
	}
	snapshot.disputed = p.disputed
	return p.parts.update(snapshot.VIPs, func(_ *inputs, _ *v1alpha1.VIP, last *VIPPlan) bool {
		return !slices.ContainsFunc(last.places, func(at place) bool {
			old, was := before[at.backend]
			now, is := p.disputed[at.backend]
			return was != is || old != now
		})
	}, func(vip *v1alpha1.VIP, last *VIPPlan) (inputs, *VIPPlan) {
		return planVIP(&snapshot, vip, snapshot.Previous.Find(last.address()), last)
	})
}
