package speaker

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// claimLasts is how long after its start a probe counts for a VIP that the node does not hold yet.
	// RFC 5227 lets 2 s pass between the last probe and the use of an address (ANNOUNCE_WAIT).
	claimLasts = time.Second
	// claimsMost is the number of holder Leases that an elector writes at once. With more new VIPs,
	// the probes would be too old when the Leases are written.
	claimsMost = 16
)

// probeClaims asks on the LAN for the new VIPs that this node is about to acquire. So the probe does not
// wait for the holder Lease and for the kernel. Other nodes would take the probe for that of a stranger until
// the heartbeat has this node's MAC addresses.
func (s *Speaker) probeClaims(status election.Status) {
	if len(status.Speakers[s.config.Node].Interfaces) == 0 ||
		!s.table.differs(func(was, now *row) bool { return was == noRow && now.vip != nil && now.vip.Spec.OnLAN() }) {
		return
	}
	claims := s.elector.Claims()
	if len(claims) > claimsMost {
		return
	}
	for _, name := range claims {
		vip := s.cluster.VIP(name)
		if vip == nil {
			continue
		}
		addr, _ := netip.ParseAddr(vip.Spec.Address) // a VIP with an invalid address has no candidates
		if iface, err := plan.Interface(s.interfaces, addr, vip.Spec.Interfaces); err == nil {
			s.conflicts.claim(vip, model.Binding{Addr: addr, Interface: iface})
		}
	}
}

// claim starts the probe for a VIP that admit will probably get soon.
func (c *conflicts) claim(vip *v1alpha1.VIP, b model.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.addresses[b.Addr] != nil || c.heldRecently(b.Addr, vip.Status.Node) {
		return
	}
	now := time.Now()
	c.addresses[b.Addr] = &contested{
		binding: b, vip: vip, rivals: map[string]*rival{}, nextProbe: now, claimedAt: now,
	}
	wake(c.wakeUp)
}

// dropOldClaims forgets the probes for VIPs that the node did not get in time. The caller holds the lock.
func (c *conflicts) dropOldClaims(now time.Time) {
	for addr, state := range c.addresses {
		if state.isClaim() && now.Sub(state.claimedAt) >= claimLasts {
			delete(c.addresses, addr)
		}
	}
}

func (state *contested) isClaim() bool { return !state.claimedAt.IsZero() }
