package speaker

import (
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
)

// This file has what the speaker asks the kernel about the addresses of backends: the interface that leads to each, the
// source IP that pods see, and whether a pod still has its IP.

// maxCachedBackendRoutes limits the cache, which would otherwise keep the routes of removed backends forever.
const maxCachedBackendRoutes = 8192

// backendRouteCache caches the interface through which this node reaches each backend behind a router, so that a
// takeover does not wait for route lookups.
type backendRouteCache struct {
	lookUpOutgoingInterface func(netip.Addr) string

	mu                 sync.Mutex
	interfaceByBackend map[netip.Addr]string
	// generation increases whenever the cached routes change, so that plans that used the old routes are computed
	// again.
	generation int
}

func (b *backendRouteCache) interfaceTo(backend netip.Addr) (interfaceName string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	link, isKnown := b.interfaceByBackend[backend]
	if !isKnown {
		if b.interfaceByBackend == nil {
			b.interfaceByBackend = map[netip.Addr]string{}
		}
		link = b.lookUpOutgoingInterface(backend)
		b.interfaceByBackend[backend] = link
	}
	return link
}

func (b *backendRouteCache) currentGeneration() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.generation
}

// invalidate makes the next plan look up all routes again.
func (b *backendRouteCache) invalidate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.interfaceByBackend = nil
	b.generation++
}

// invalidateIfInterfacesChanged clears the cache if an interface with a subnet has changed. It ignores interfaces
// without a subnet, because those of pods come and go all the time. In the rare case that a route uses such an
// interface, the periodic call of `refresh` notices the change.
func (b *backendRouteCache) invalidateIfInterfacesChanged(before, after []model.Interface) {
	withSubnets := func(links []model.Interface) []model.Interface {
		return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return len(link.Prefixes) == 0 })
	}
	if !reflect.DeepEqual(withSubnets(before), withSubnets(after)) {
		b.invalidate()
	}
}

// refresh looks up all cached routes again, because no event reports a change of a route. Call it outside the reconcile
// loop, so that the loop does not have to wait for the lookups.
func (b *backendRouteCache) refresh() {
	b.mu.Lock()
	known, generation := maps.Clone(b.interfaceByBackend), b.generation
	b.mu.Unlock()
	if len(known) > maxCachedBackendRoutes {
		b.invalidate()
		return
	}

	changed := map[netip.Addr]string{}
	for backend, link := range known {
		if now := b.lookUpOutgoingInterface(backend); now != link {
			changed[backend] = now
		}
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	// Discard the results if the cache was invalidated during the lookups.
	if len(changed) > 0 && b.generation == generation {
		maps.Copy(b.interfaceByBackend, changed)
		b.generation++
	}
}

const (
	// maxHeartbeatSourceIPs limits the number of SNAT source addresses that a speaker publishes in its heartbeat Lease.
	// The limit is enough for the routes to local and to remote pods, in both IP families.
	maxHeartbeatSourceIPs = 8
	// minSourceIPScanInterval is the minimum time between two passes that look up this node's source IP for all
	// backends.
	minSourceIPScanInterval = 2 * time.Second
	// podBlockHostBits is the number of host bits in the smallest block of pod addresses that common network plugins
	// assign to a node, which is Calico's /26. The 64 addresses of a block share a route, so one route lookup for each
	// block is enough.
	podBlockHostBits = 6
)

// snatAddressFinder finds the addresses that pods see as source IP when this node masquerades connections. They cannot
// be read from the Node object, because with an overlay network they belong to the network plugin's devices.
//
// The finder remembers an address for as long as the node has it, so that starting and stopping pods do not change the
// list that the speaker publishes.
type snatAddressFinder struct {
	// lookUpSourceIP returns the source address that the node uses to reach a host. It may be nil.
	lookUpSourceIP   func(netip.Addr) netip.Addr
	listVIPStates    func() []*vipStateRow
	requestReconcile func()
	scanRequests     chan struct{}
	// foundAddresses has the source addresses that were found so far, sorted.
	foundAddresses atomic.Pointer[[]netip.Addr]
}

func newSNATAddressFinder(config Config, listVIPStates func() []*vipStateRow, requestReconcile func()) *snatAddressFinder {
	return &snatAddressFinder{
		lookUpSourceIP: config.SourceIP, listVIPStates: listVIPStates, requestReconcile: requestReconcile, scanRequests: make(chan struct{}, 1),
	}
}

// requestBackendScan asks the goroutine of `run` to look up this node's source IP for all backends. It does not block.
func (f *snatAddressFinder) requestBackendScan() { model.Wake(f.scanRequests) }

// addressesForHeartbeat returns the SNAT source addresses to publish in the heartbeat Lease. It leaves out the
// addresses that are not in `nodeAddresses`, because the node no longer has them.
func (f *snatAddressFinder) addressesForHeartbeat(nodeAddresses []netip.Addr) (addresses []netip.Addr) {
	if found := f.foundAddresses.Load(); found != nil {
		addresses = slices.DeleteFunc(slices.Clone(*found), func(addr netip.Addr) bool { return !slices.Contains(nodeAddresses, addr) })
	}
	return addresses[:min(len(addresses), maxHeartbeatSourceIPs)]
}

// run looks up the routes to the pods after each requestBackendScan, until the context ends. It has its own goroutine,
// so that the lookups do not delay a takeover.
func (f *snatAddressFinder) run(ctx context.Context) {
	var found []netip.Addr
	var asked map[netip.Prefix]bool
	var forgetAt time.Time
	for f.lookUpSourceIP != nil {
		select {
		case <-ctx.Done():
			return
		case <-f.scanRequests:
		}

		if time.Now().After(forgetAt) {
			asked = map[netip.Prefix]bool{}
			forgetAt = time.Now().Add(resyncPeriod)
		}
		before := len(found)
		for _, r := range f.listVIPStates() {
			found = append(found, sourceIPsTowardPodsOfVIP(r, asked, f.lookUpSourceIP)...)
		}
		slices.SortFunc(found, netip.Addr.Compare)
		found = slices.Compact(found)

		if len(found) > before {
			f.foundAddresses.Store(new(slices.Clone(found)))
			f.requestReconcile()
		}
		model.Sleep(ctx, minSourceIPScanInterval)
	}
}

// sourceIPsTowardPodsOfVIP returns the source addresses that this node uses to reach the pods of a VIP. It looks up one
// route for each block of pod addresses. It skips the blocks that are in `seenPodBlocks`, and adds the other blocks to
// that set.
func sourceIPsTowardPodsOfVIP(
	r *vipStateRow, seenPodBlocks map[netip.Prefix]bool, lookUpSourceIP func(netip.Addr) netip.Addr,
) (found []netip.Addr) {
	state := r.planOrEmpty().State
	if state == nil {
		return nil
	}

	for _, f := range r.vip.Spec.Frontends {
		if f.Backends != nil && f.Backends.Kind != "" && f.Backends.Kind != v1alpha1.BackendPods {
			continue
		}
		service, _ := state.VirtualService(model.Frontend{Addr: r.addr, Port: uint16(f.Port), Proto: model.Protocol(f.Protocol)})
		for _, backend := range service.Backends {
			pod := backend.Addr.Addr()
			block := netip.PrefixFrom(pod, pod.BitLen()-podBlockHostBits).Masked()
			if seenPodBlocks[block] {
				continue
			}
			seenPodBlocks[block] = true
			if addr := lookUpSourceIP(pod); addr.IsValid() {
				found = append(found, addr)
			}
		}
	}
	return found
}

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
	podsWithEgress := sync.OnceValues(func() ([]netip.Addr, error) { return kernel.Table.EgressPods() })

	for addr, ready := range readyByPodIP {
		pod, known := before[addr]
		becameReady := ready && !pod.podReady
		switch {
		// The speaker has just started, and the pod is not ready. Assume that the pod still owns its address only if
		// nftables already has an egress rule for the address. That rule survives a restart of the speaker. It does not
		// survive a reboot, after which the address may belong to another pod.
		case before == nil && !ready:
			withEgress, _ := podsWithEgress()
			pod.stillOwnsAddress = model.Has(withEgress, addr)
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
