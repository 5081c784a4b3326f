package conflict

import (
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// earlyProbeTTL is how long after its start a probe counts for a VIP that the node does not hold yet.
// RFC 5227 lets 2 s pass between the last probe and the use of an address (ANNOUNCE_WAIT).
const earlyProbeTTL = time.Second

// ProbeEarly starts the probe for a VIP while the elector still writes its holder Lease, so that Admit need not
// wait for the probe.
func (c *LANDetector) ProbeEarly(vip *v1alpha1.VIP, b model.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.addresses[b.Addr] != nil || c.heldRecently(b.Addr, vip.Status.Node) {
		return
	}
	now := time.Now()
	c.addresses[b.Addr] = &lanAddress{
		binding: b, vip: vip, conflictingHosts: map[string]*foreignHost{}, nextProbeAt: now, earlyProbeAt: now,
	}
	model.Wake(c.wakeUp)
}

// dropStaleEarlyProbes forgets the probes for VIPs that the node did not get in time. The caller holds the lock.
func (c *LANDetector) dropStaleEarlyProbes(now time.Time) {
	for addr, state := range c.addresses {
		if state.isEarlyProbe() && now.Sub(state.earlyProbeAt) >= earlyProbeTTL {
			delete(c.addresses, addr)
		}
	}
}

func (state *lanAddress) isEarlyProbe() bool { return !state.earlyProbeAt.IsZero() }
