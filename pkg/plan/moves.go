package plan

import (
	"net/netip"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// movesMost is the number of changed machines up to which finding their VIPs is cheaper than planning all.
const movesMost = 32

// moves are the machines that differ between two plans for packets to their pods, as they were and as they
// are. A node that comes or gets a tunnel matters to few of a large cluster's VIPs.
type moves struct {
	machines []NodeInfo
	all      bool // every VIP that uses machines may be affected
}

// movesBetween compares two lists that are sorted by name. Other lists give more moves, and none too few.
func movesBetween(before, now []NodeInfo, self string) (m moves) {
	byName := func(a, b NodeInfo) int { return strings.Compare(a.Name, b.Name) }
	for was, is := range model.Pairs(before, now, byName) {
		if !slices.EqualFunc(was, is, sameWays) {
			m.machines = append(append(m.machines, was...), is...)
		}
	}
	m.all = len(m.machines) > movesMost || slices.ContainsFunc(m.machines, func(machine NodeInfo) bool {
		return machine.Name == self || len(machine.TunnelFailures) > 0
	})
	return m
}

func (m *moves) any() bool { return len(m.machines) > 0 }

// affect reports whether the plan of a VIP may change. Backends that are nodes are not its business.
func (m *moves) affect(in *inputs, last *VIPPlan) bool {
	if !m.any() || !in.usesMachines {
		return false
	}
	if m.all || last.State == nil || m.hasBackendOf(last.State) || m.hasBackendOf(in.previous) {
		return true
	}
	for _, service := range in.services {
		for _, slice := range service.slices {
			if slices.ContainsFunc(slice.Endpoints, m.hasEndpoint) {
				return true
			}
		}
	}
	return slices.ContainsFunc(in.vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
		return m.extend(f.SourceRanges, last.State.Addr.Is4())
	})
}

func (m *moves) hasAddress(addr netip.Addr) bool {
	for i := range m.machines {
		if m.machines[i].hasPodNetwork(addr) || slices.Contains(m.machines[i].Addresses, addr) {
			return true
		}
	}
	return false
}

func (m *moves) hasBackendOf(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.VirtualServices, func(server model.VirtualService) bool {
		return slices.ContainsFunc(server.Backends, func(b model.Backend) bool { return m.hasAddress(b.Addr.Addr()) })
	})
}

func (m *moves) hasEndpoint(endpoint discoveryv1.Endpoint) bool {
	for i := range m.machines {
		if endpoint.NodeName != nil && *endpoint.NodeName == m.machines[i].Name {
			return true
		}
	}
	return slices.ContainsFunc(endpoint.Addresses, func(text string) bool {
		addr, _ := netip.ParseAddr(text) // no machine has an invalid address
		return m.hasAddress(addr)
	})
}

// extend reports whether the machines add anything to some source ranges: see wholeNodes.
func (m *moves) extend(cidrs []string, is4 bool) bool {
	var ranges []netip.Prefix
	for _, cidr := range cidrs {
		if prefix, err := netip.ParsePrefix(cidr); err == nil && prefix.Addr().Is4() == is4 {
			ranges = append(ranges, prefix.Masked())
		}
	}
	more, _ := (&Snapshot{Nodes: m.machines}).wholeNodes(ranges)
	return len(more) > 0
}
