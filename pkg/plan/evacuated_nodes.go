package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// avoidsNodePort reports whether a node's NodePort should get no new connections, because the node is cordoned or in
// maintenance, and may soon reboot. With externalTrafficPolicy Local that NodePort is the only way to the node's pods.
func (s *indexedSnapshot) avoidsNodePort(frontend *v1alpha1.Frontend, name string) bool {
	if !onNodePorts(frontend) || isLocal(frontend) {
		return false
	}
	node := s.nodeIndex.byName[name]
	if node == nil {
		return false
	}
	if frontend.AffinitySeconds > 0 {
		// Another node's service proxy would pick another pod, which is too high a price for a mere cordon.
		_, maintenance := node.Labels[v1alpha1.LabelMaintenance]
		return maintenance
	}
	return evacuationReason(*node).Found()
}

// drainEvacuatedNodes gives weight 0 to the NodePorts of such nodes, unless no other backend takes connections. They keep
// their connections, and still count as ready, so a cordon costs no quorum.
func (f *frontendPlan) drainEvacuatedNodes(s *vipSnapshot, frontend *v1alpha1.Frontend, members []member) {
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
func (s *indexedSnapshot) isBetterThanPods(frontend *v1alpha1.Frontend, m member) bool {
	leavesFirst := s.avoidsNodePort(frontend, m.node) && !s.avoidsNodePort(frontend, s.Node)
	return m.readiness == ready && s.DeadNodes[m.node] == "" && !leavesFirst
}
