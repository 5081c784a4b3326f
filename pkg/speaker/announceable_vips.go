package speaker

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// announceableVIPs is the set of VIPs for which this node may send gratuitous ARP. The set has the VIPs that this node
// holds. A VIP is left out if another node may have bound it too (election.Status.UnannouncedVIPs).
type announceableVIPs struct {
	plannedBindings  []model.Binding
	excludedVIPNames []string
	allowedAddresses map[netip.Addr]bool
}

// MayAnnounce reports whether this node may currently announce the address by ARP or NDP.
func (s *Speaker) MayAnnounce(addr netip.Addr) bool {
	held := s.announceableVIPs.Load()
	return held != nil && held.allowedAddresses[addr] && s.timeLeftToAnnounceVIPs() > 0
}

// timeLeftToAnnounceVIPs returns how long this node may still announce its VIPs. The elector grants that permission for
// a few seconds at a time, and keeps extending it.
func (s *Speaker) timeLeftToAnnounceVIPs() time.Duration {
	return s.elector.AnnounceUntil().Sub(s.config.Clock())
}

// cutOffKnownWithin is how long the election may need to find out that a node without peers is cut off.
const cutOffKnownWithin = 5 * time.Second

// MayBeCutOff reports whether this node has just lost contact with all other speakers. If it can still send, a periodic
// gratuitous ARP would take the clients back from the node that has taken over.
func (s *Speaker) MayBeCutOff() bool {
	at := s.lostPeersAt.Load()
	return at != nil && time.Since(*at) < cutOffKnownWithin
}

func (s *Speaker) recordLossOfPeers(status election.Status, now time.Time) {
	s.isCutOff.Store(status.AllPeersSilent && status.LacksAPI)
	if status.AllPeersSilent {
		s.lostPeersAt.CompareAndSwap(nil, &now)
	} else {
		s.lostPeersAt.Store(nil)
	}
}

// setAnnounceableVIPs stores the addresses for which MayAnnounce returns true. These are the addresses in `bindings`,
// except the VIPs in `leavingVIPNames`. This node still serves the excluded VIPs, but another node is taking them over
// or may already have done so.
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
