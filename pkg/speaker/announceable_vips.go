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
	bindings    []model.Binding
	leavingVIPs []string
	addrs       map[netip.Addr]bool
}

// MayAnnounce reports whether the node may announce an address now.
func (s *Speaker) MayAnnounce(addr netip.Addr) bool {
	held := s.announceableVIPs.Load()
	return held != nil && held.addrs[addr] && s.remainingAnnounceTime() > 0
}

// remainingAnnounceTime returns how much longer the node may announce VIPs.
func (s *Speaker) remainingAnnounceTime() time.Duration {
	return s.elector.AnnounceUntil().Sub(s.config.Clock())
}

// publishAnnounceableVIPs stores the set of VIPs that MayAnnounce allows. The set has the addresses of all bindings,
// except the VIPs that the parameter leaving names. The node still serves those VIPs, but is handing them over, is
// yielding them to another node, or is unsure whether another node has taken them.
func (s *Speaker) publishAnnounceableVIPs(bindings []model.Binding, leaving []string) {
	before := cmp.Or(s.announceableVIPs.Load(), &announceableVIPs{})
	if slices.Equal(before.bindings, bindings) && slices.Equal(before.leavingVIPs, leaving) {
		return
	}
	addrs := make(map[netip.Addr]bool, len(bindings))
	for _, binding := range bindings {
		addrs[binding.Addr] = true
	}
	for _, name := range leaving {
		if addr, err := viprequest.ParseVIPName(name); err == nil {
			delete(addrs, addr)
		}
	}
	s.announceableVIPs.Store(&announceableVIPs{bindings: bindings, leavingVIPs: leaving, addrs: addrs})
	for _, binding := range before.bindings {
		// The node was about to give this VIP up, but keeps it after all. Neighbours may have learned another node's
		// MAC address meanwhile, so announce the VIP again.
		if addrs[binding.Addr] && !before.addrs[binding.Addr] {
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
