package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// egressPodTracker detects the addresses of local egress pods that may have been reassigned. An EndpointSlice keeps the address
// of a pod that has lost its sandbox, as in a reboot, while the network plugin may give that address to any other pod. So an
// address is trusted when it first appears or its pod becomes ready, and only for as long as it stays behind the same
// interface.
type egressPodTracker struct {
	podsByAddress  map[netip.Addr]egressPod // nil before the first update
	staleAddresses []netip.Addr             // see plan.NodeSettings.StaleEgressPods
}

type egressPod struct {
	ready, addressTrusted bool
	interfaceIndex        int // 0 if unknown
}

// update recomputes staleAddresses. pods maps the address of each local egress pod to whether the pod is ready.
func (e *egressPodTracker) update(kernel datapath.Kernel, pods map[netip.Addr]bool) {
	before := e.podsByAddress
	*e = egressPodTracker{podsByAddress: map[netip.Addr]egressPod{}}
	for addr, ready := range pods {
		pod, known := before[addr]
		becameReady := ready && !pod.ready
		switch {
		// At startup, trust the nftables table: it survives a restart of the speaker, but not a reboot.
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
