package speaker

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// egressPods ties the address of each pod with egress to the pod's interface. An EndpointSlice keeps the address of a pod
// that has lost its sandbox, as in a reboot, while the network plugin may give that address to any other pod. So an address
// is believed when it appears and when its pod becomes ready, and from then on while it stays behind the same interface.
type egressPods struct {
	known map[netip.Addr]egressPod // nil before the first update
	stale []netip.Addr             // see plan.Snapshot.StaleEgressPods
}

type egressPod struct {
	ready, believed bool
	link            int // 0: unknown
}

// update takes the addresses of this node's pods, and whether each pod is ready.
func (e *egressPods) update(kernel datapath.Kernel, pods map[netip.Addr]bool) {
	before := e.known
	*e = egressPods{known: map[netip.Addr]egressPod{}}
	for addr, ready := range pods {
		pod, known := before[addr]
		becameReady := ready && !pod.ready
		switch {
		case before == nil && !ready: // the table outlives a speaker, and no reboot
			pod.believed, _ = kernel.Table.HasEgress(addr)
		case !known || becameReady:
			pod = egressPod{believed: true}
		}
		pod.ready = ready
		link := kernel.Addresses.PodLink(addr, pod.link)
		if pod.link == 0 {
			pod.link = link
		}
		e.known[addr] = pod
		if !pod.believed || pod.link != link {
			e.stale = append(e.stale, addr)
		}
	}
	slices.SortFunc(e.stale, netip.Addr.Compare)
}
