package conflict

import (
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// earlyProbeTTL is how long after its start the result of ProbeEarly stays valid while the node does not hold the VIP
// yet. If it is too short, the node has to probe again. It must not exceed the 2 s that RFC 5227 allows between the
// last probe and the use of an address (ANNOUNCE_WAIT).
const earlyProbeTTL = time.Second

// ProbeEarly starts the ARP or NDP probe for a VIP while the elector is still writing the VIP's holder Lease, so that
// Admit does not have to wait for the probe afterwards.
func (c *LANDetector) ProbeEarly(vip *v1alpha1.VIP, b model.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.addresses[b.Addr] != nil || c.heldRecently(b.Addr, vip.Status.Node, time.Now()) {
		return
	}
	now := time.Now()
	c.addresses[b.Addr] = &lanAddress{
		binding: b, vip: vip, conflictingHosts: map[string]*foreignHost{}, nextProbeAt: now, earlyProbeAt: now,
	}
	model.Wake(c.wakeUp)
}

// dropStaleEarlyProbes forgets the early probes for VIPs that the node did not acquire within earlyProbeTTL. The caller
// holds the lock.
func (c *LANDetector) dropStaleEarlyProbes(now time.Time) {
	for addr, state := range c.addresses {
		if state.isEarlyProbe() && now.Sub(state.earlyProbeAt) >= earlyProbeTTL {
			delete(c.addresses, addr)
		}
	}
}

func (state *lanAddress) isEarlyProbe() bool { return !state.earlyProbeAt.IsZero() }
