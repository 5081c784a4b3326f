package speaker

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
)

// announceableVIPs is the set of VIPs for which this node may send gratuitous ARP. It has the VIPs that the node holds,
// except those that another node has or may have too (election.Status.Leaving).
type announceableVIPs struct {
	plannedBindings  []model.Binding
	excludedVIPNames []string
	allowedAddresses map[netip.Addr]bool
}

// MayAnnounce reports whether the node may announce an address now.
func (s *Speaker) MayAnnounce(addr netip.Addr) bool {
	held := s.announceableVIPs.Load()
	return held != nil && held.allowedAddresses[addr] && s.timeLeftToAnnounceVIPs() > 0
}

// timeLeftToAnnounceVIPs returns how much longer the node may announce VIPs.
func (s *Speaker) timeLeftToAnnounceVIPs() time.Duration {
	return s.vipElector.AnnounceUntil().Sub(s.config.Clock())
}

// setAnnounceableVIPs stores the set of VIPs that MayAnnounce allows. The set has the addresses of all bindings,
// except the VIPs that the parameter leaving names. The node still serves those VIPs, but is handing them over, is
// yielding them to another node, or is unsure whether another node has taken them.
func (s *Speaker) setAnnounceableVIPs(bindings []model.Binding, leavingVIPNames []string) {
	before := cmp.Or(s.announceableVIPs.Load(), &announceableVIPs{})
	if slices.Equal(before.plannedBindings, bindings) && slices.Equal(before.excludedVIPNames, leavingVIPNames) {
		return
	}
	addrs := make(map[netip.Addr]bool, len(bindings))
	for _, binding := range bindings {
		addrs[binding.Addr] = true
	}
	for _, name := range leavingVIPNames {
		if addr, err := viprequest.ParseVIPName(name); err == nil {
			delete(addrs, addr)
		}
	}
	s.announceableVIPs.Store(&announceableVIPs{plannedBindings: bindings, excludedVIPNames: leavingVIPNames, allowedAddresses: addrs})
	for _, binding := range before.plannedBindings {
		// The node was about to give this VIP up, but keeps it after all. Neighbours may have learned another node's
		// MAC address meanwhile, so announce the VIP again.
		if addrs[binding.Addr] && !before.allowedAddresses[binding.Addr] {
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
