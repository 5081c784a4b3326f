package speaker

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// vipSet holds the VIPs that the node may announce: the held VIPs without the leaving VIPs.
type vipSet struct {
	bindings []model.Binding
	leaving  []string
	addrs    map[netip.Addr]bool
}

// MayAnnounce reports whether the node may announce an address now.
func (s *Speaker) MayAnnounce(addr netip.Addr) bool {
	held := s.announceable.Load()
	return held != nil && held.addrs[addr] && s.remainingPermit() > 0
}

// remainingPermit returns how much longer the node may announce VIPs.
func (s *Speaker) remainingPermit() time.Duration {
	return s.elector.PermitUntil().Sub(s.config.Clock())
}

// publishHeld allows the announcer to announce the held VIPs, except the leaving VIPs.
func (s *Speaker) publishHeld(bindings []model.Binding, leaving []string) {
	before := cmp.Or(s.announceable.Load(), &vipSet{})
	if slices.Equal(before.bindings, bindings) && slices.Equal(before.leaving, leaving) {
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
	s.announceable.Store(&vipSet{bindings: bindings, leaving: leaving, addrs: addrs})
	for _, binding := range before.bindings {
		if addrs[binding.Addr] && !before.addrs[binding.Addr] { // it stays after all
			s.config.Kernel.Announcer.Repeat(binding)
		}
	}
}

// passLongLived tells the datapath which VIPs shall outlast the permit to announce.
func (s *Speaker) passLongLived(names []string) {
	if slices.Equal(s.longLived, names) {
		return
	}
	s.longLived = names
	addrs := make(map[netip.Addr]bool, len(names))
	for _, name := range names {
		addr, _ := viprequest.ParseVIPName(name) // the name came from an address
		addrs[addr] = true
	}
	s.datapath.SetLongLived(addrs)
	wake(s.fenceNow)
}

// fence prolongs the lifetimes of the bound VIPs while the node may announce the VIPs. It works at
// regular intervals, and at once after interfaces changed.
func (s *Speaker) fence(ctx context.Context) {
	for ticked := range tick.Every(ctx, fenceEvery, s.fenceNow) {
		if ticked && !s.datapath.RefreshDue() {
			continue
		}
		repairs, complete, err := s.datapath.Refresh()
		wake(s.flushNow)
		s.repairs.report(ctx, repairs)
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot prolong the lifetime of VIPs")
		}
		if err != nil || !complete {
			s.Notify()
		}
	}
}

// flushLocalConnections redirects existing connections of this node to newly bound VIPs.
func (s *Speaker) flushLocalConnections(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.flushNow:
		}
		if err := s.datapath.FlushLocalConnections(); err != nil {
			klog.FromContext(ctx).Error(err,
				"Cannot redirect this node's own connections to newly bound VIPs")
		}
	}
}
