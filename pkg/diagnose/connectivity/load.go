package connectivity

import (
	"context"
	"net/netip"
)

// A test runs in the process that elects holders and refreshes the lifetimes of addresses. If the checks of hundreds of
// VIPs used the CPU at once, that work would wait for seconds, and the VIPs would move. So every check that costs CPU
// time is bounded, across all running tests: connections and probes of routers by a rate, and reads of the kernel's
// tables by their number. The checks that only wait for the network all run at the same time.
const (
	readsAtOnce = 2
	// routerProbesPerSecond is also the burst size. Each probe has a socket that gets a copy of every ICMP packet.
	routerProbesPerSecond = 100
)

// readKernel calls read when it is its turn to read the kernel's tables. If the test ends before that, the node gives
// no answer, because a skipped check would look like a passed one.
func (v *vipProbe) readKernel(ctx context.Context, read func()) {
	if v.reads.Acquire(ctx, 1) != nil {
		v.isIncomplete.Store(true)
		return
	}
	defer v.reads.Release(1)
	read()
}

// clientsAmong returns the first addresses that can be clients of the VIP, up to limit. A host connects to each VIP that
// it holds from that VIP, so a test of all VIPs lists them all as clients.
func (v *vipProbe) clientsAmong(addrs []netip.Addr, limit int) (clients []netip.Addr) {
	for _, addr := range addrs {
		if len(clients) < limit && (addr == v.addr || !v.isVIP[addr]) {
			clients = append(clients, addr)
		}
	}
	return clients
}
