package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// egressPodTracker ties the address of each pod with egress to the pod's interface. An EndpointSlice keeps the address of a pod
// that has lost its sandbox, as in a reboot, while the network plugin may give that address to any other pod. So an address
// is believed when it appears and when its pod becomes ready, and from then on while it stays behind the same interface.
type egressPodTracker struct {
	byAddress      map[netip.Addr]egressPod // nil before the first update
	staleAddresses []netip.Addr             // see plan.Snapshot.StaleEgressPods
}

type egressPod struct {
	ready, addressTrusted bool
	interfaceIndex        int // 0: unknown
}

// update takes the addresses of this node's pods, and whether each pod is ready.
func (e *egressPodTracker) update(kernel datapath.Kernel, pods map[netip.Addr]bool) {
	before := e.byAddress
	*e = egressPodTracker{byAddress: map[netip.Addr]egressPod{}}
	for addr, ready := range pods {
		pod, known := before[addr]
		becameReady := ready && !pod.ready
		switch {
		case before == nil && !ready: // the table outlives a speaker, and no reboot
			pod.addressTrusted, _ = kernel.Table.HasEgress(addr)
		case !known || becameReady:
			pod = egressPod{addressTrusted: true}
		}
		pod.ready = ready
		link := kernel.Addresses.PodLink(addr, pod.interfaceIndex)
		if pod.interfaceIndex == 0 {
			pod.interfaceIndex = link
		}
		e.byAddress[addr] = pod
		if !pod.addressTrusted || pod.interfaceIndex != link {
			e.staleAddresses = append(e.staleAddresses, addr)
		}
	}
	slices.SortFunc(e.staleAddresses, netip.Addr.Compare)
}
