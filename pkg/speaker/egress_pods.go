package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// podIPReuseDetector detects pod IPs that may now belong to another pod. It checks only the local pods whose outgoing
// traffic gets a VIP as its source address. An IP can be reused when a pod loses its sandbox, as in a reboot: the
// EndpointSlice keeps the IP, but the network plugin may reassign it.
//
// The detector assumes that a pod owns its IP when the IP first appears, and when the pod becomes ready. It drops that
// assumption when the IP moves to another interface.
type podIPReuseDetector struct {
	// ownershipByPodIP is nil before the first update.
	ownershipByPodIP map[netip.Addr]podAddressOwnership
	// possiblyReassignedIPs are the sorted pod IPs that may now belong to other pods. Outgoing traffic from these IPs
	// does not get a VIP as its source address.
	possiblyReassignedIPs []netip.Addr
}

type podAddressOwnership struct {
	podReady, stillOwnsAddress bool
	// hostInterfaceIndex is the index of the interface that leads to the pod, or 0 if it is unknown.
	hostInterfaceIndex int
}

// update recomputes possiblyReassignedIPs. `readyByPodIP` has an entry for each local pod whose outgoing traffic gets a
// VIP as its source address.
func (e *podIPReuseDetector) update(kernel datapath.Kernel, readyByPodIP map[netip.Addr]bool) {
	before := e.ownershipByPodIP
	*e = podIPReuseDetector{ownershipByPodIP: map[netip.Addr]podAddressOwnership{}}
	for addr, ready := range readyByPodIP {
		pod, known := before[addr]
		becameReady := ready && !pod.podReady
		switch {
		// The speaker has just started, and the pod is not ready. Assume that the pod still owns its address only if
		// nftables already has an egress rule for the address. That rule survives a restart of the speaker. It does not
		// survive a reboot, after which the address may belong to another pod.
		case before == nil && !ready:
			pod.stillOwnsAddress, _ = kernel.Table.HasEgress(addr)
		case !known || becameReady:
			pod = podAddressOwnership{stillOwnsAddress: true}
		}
		pod.podReady = ready
		link := kernel.Addresses.PodLink(addr, pod.hostInterfaceIndex)
		if pod.hostInterfaceIndex == 0 {
			pod.hostInterfaceIndex = link
		}
		e.ownershipByPodIP[addr] = pod
		if !pod.stillOwnsAddress || pod.hostInterfaceIndex != link {
			e.possiblyReassignedIPs = append(e.possiblyReassignedIPs, addr)
		}
	}
	slices.SortFunc(e.possiblyReassignedIPs, netip.Addr.Compare)
}
