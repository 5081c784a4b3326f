package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file tells fairlead-lb what keeps its host from holding VIPs. In a cluster, other programs compute that from
// the heartbeat Leases.

// HostState is what a reconcile has found out about this node.
type HostState struct {
	// Interfaces are those with a carrier. Addresses are the node's own, without the VIPs of this speaker.
	Interfaces []model.Interface
	Addresses  []netip.Addr
	// LastingError is the error of reconciles that keep failing, or "".
	LastingError string
	// VIP returns the state of the VIP with a name.
	VIP func(name string) VIPState
}

// VIPState is the part of a HostState that concerns one VIP.
type VIPState struct {
	// Exclusion is why this node is not a candidate, apart from KernelError.
	Exclusion reason.Finding
	// KernelError is set if the kernel has refused the VIP in this reconcile, so that the node does not serve it.
	KernelError string
	// Held is true if the election has assigned the VIP to this node, and Served if the kernel accepts its traffic.
	Held, Served bool
}

// reportHostState calls Config.OnReconciled. The table must be committed.
func (r *reports) reportHostState(p *pass) {
	if r.config.OnReconciled == nil {
		return
	}
	p.requeueAfter(r.config.OnReconciled(HostState{
		Interfaces: r.view.network.interfacesWithCarrier, Addresses: r.view.network.nodeAddresses,
		LastingError: r.heartbeat.reconcileError.message,
		VIP:          func(name string) VIPState { return r.table.findCommittedRow(name).stateOn(r.config.Node) },
	}))
}

func (r *vipStateRow) stateOn(node string) VIPState {
	state := VIPState{Exclusion: r.addressRejectionReason, Held: r.heldByThisNode, Served: r.isServedByThisNode()}
	if r.kernelRefusal.Found() {
		state.KernelError = r.kernelError
	}

	if r.candidateNodes == nil || !r.vip.Spec.OnLAN() || slices.Contains(r.candidateNodes.Nodes, node) {
		return state
	}
	// The reason Unfit only repeats the kernel's error of the previous reconcile.
	if found := r.candidateNodes.Excluded[node]; found.Reason != reason.Unfit {
		state.Exclusion = found
	}
	return state
}
