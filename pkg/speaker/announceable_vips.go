package speaker

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
)

// announceableVIPs is the set of VIPs that the node may announce: those that it holds and is not handing over.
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

// publishAnnounceableVIPs updates the set that MayAnnounce checks to the held VIPs, except those that are leaving.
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
		if addrs[binding.Addr] && !before.addrs[binding.Addr] { // its handover was cancelled, so announce it again
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
