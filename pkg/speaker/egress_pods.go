package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// egressPodTracker tracks the local egress pods, which are pods whose outgoing traffic gets a VIP as source address. It
// detects pod addresses that may now belong to another pod. That can happen when a pod loses its sandbox, as in a
// reboot: the EndpointSlice keeps the address, but the network plugin may reassign it.
//
// The tracker trusts an address when it first appears, and when its pod becomes ready. It stops trusting the address
// when the address moves to another interface.
type egressPodTracker struct {
	// podsByAddress is nil before the first update.
	podsByAddress map[netip.Addr]egressPod
	// staleAddresses are the sorted addresses that may have been reassigned to other pods. They get no egress SNAT.
	staleAddresses []netip.Addr
}

type egressPod struct {
	ready, addressTrusted bool
	// interfaceIndex is the index of the interface that leads to the pod, or 0 if it is unknown.
	interfaceIndex int
}

// update recomputes staleAddresses. The parameter pods maps the address of each local egress pod to whether the pod is
// ready.
func (e *egressPodTracker) update(kernel datapath.Kernel, pods map[netip.Addr]bool) {
	before := e.podsByAddress
	*e = egressPodTracker{podsByAddress: map[netip.Addr]egressPod{}}
	for addr, ready := range pods {
		pod, known := before[addr]
		becameReady := ready && !pod.ready
		switch {
		// At startup, trust the address of a pod that is not ready only if nftables already has an egress rule for it.
		// That rule survives a restart of the speaker, but not a reboot, after which the address may have been
		// reassigned.
		case before == nil && !ready:
			pod.addressTrusted, _ = kernel.Table.HasEgress(addr)
		case !known || becameReady:
			pod = egressPod{addressTrusted: true}
		}
		pod.ready = ready
		link := kernel.Addresses.PodLink(addr, pod.interfaceIndex)
		if pod.interfaceIndex == 0 {
			pod.interfaceIndex = link
		}
		e.podsByAddress[addr] = pod
		if !pod.addressTrusted || pod.interfaceIndex != link {
			e.staleAddresses = append(e.staleAddresses, addr)
		}
	}
	slices.SortFunc(e.staleAddresses, netip.Addr.Compare)
}
