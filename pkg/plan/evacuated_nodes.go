package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// avoidsNodePort reports whether a node's NodePort should get no new connections, because the node is cordoned or in
// maintenance, and may soon reboot. With externalTrafficPolicy Local that NodePort is the only way to the node's pods.
// With session affinity each node's service proxy has a record of its own, so another NodePort would pick another pod.
func (s *Snapshot) avoidsNodePort(frontend *v1alpha1.Frontend, name string) bool {
	if !onNodePorts(frontend) || isLocal(frontend) || frontend.AffinitySeconds > 0 {
		return false
	}
	node := s.nodeIndex.byName[name]
	return node != nil && evacuationReason(*node).Found()
}

// drainEvacuatedNodes gives weight 0 to the NodePorts of such nodes, unless no other backend takes connections. They keep
// their connections, and still count as ready, so a cordon costs no quorum.
func (f *frontendPlan) drainEvacuatedNodes(s *Snapshot, frontend *v1alpha1.Frontend, members []member) {
	evacuated := map[netip.AddrPort]bool{}
	for _, m := range members {
		if s.avoidsNodePort(frontend, m.node) {
			evacuated[m.addr] = true
		}
	}
	backends := f.virtualService.Backends
	stays := func(b model.Backend) bool { return b.Weight > 0 && !evacuated[b.Addr] }
	if len(evacuated) == 0 || !slices.ContainsFunc(backends, stays) {
		return
	}
	for i, b := range backends {
		if evacuated[b.Addr] {
			backends[i].Weight = 0
		}
	}
}

// isBetterThanPods reports whether another node's NodePort is a better way than this node's own way to the pods.
func (s *Snapshot) isBetterThanPods(frontend *v1alpha1.Frontend, m member) bool {
	leavesFirst := s.avoidsNodePort(frontend, m.node) && !s.avoidsNodePort(frontend, s.Node)
	return m.readiness == ready && s.DeadNodes[m.node] == "" && !leavesFirst
}
