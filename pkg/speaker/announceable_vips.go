package speaker

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
)

// announceableVIPs holds the VIPs that the node may announce: the held VIPs without the leaving VIPs.
type announceableVIPs struct {
	bindings    []model.Binding
	leavingVIPs []string
	addrs       map[netip.Addr]bool
}

// MayAnnounce reports whether the node may announce an address now.
func (s *Speaker) MayAnnounce(addr netip.Addr) bool {
	held := s.announceable.Load()
	return held != nil && held.addrs[addr] && s.remainingAnnounceTime() > 0
}

// remainingAnnounceTime returns how much longer the node may announce VIPs.
func (s *Speaker) remainingAnnounceTime() time.Duration {
	return s.elector.AnnounceUntil().Sub(s.config.Clock())
}

// publishAnnounceableVIPs allows the announcer to announce the held VIPs, except the leaving VIPs.
func (s *Speaker) publishAnnounceableVIPs(bindings []model.Binding, leaving []string) {
	before := cmp.Or(s.announceable.Load(), &announceableVIPs{})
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
	s.announceable.Store(&announceableVIPs{bindings: bindings, leavingVIPs: leaving, addrs: addrs})
	for _, binding := range before.bindings {
		if addrs[binding.Addr] && !before.addrs[binding.Addr] { // it stays after all
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}
