package speaker

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// typicalJoinTime is how long a speaker usually needs to join the election while the API server works. A speaker
	// that takes longer starts to send ARP or NDP probes, to check that no other node has taken the VIPs that the
	// previous speaker left.
	typicalJoinTime = 500 * time.Millisecond
	// inheritedVIPProbeInterval is the time between two ARP or NDP probes for the VIPs of the previous speaker.
	inheritedVIPProbeInterval = 2 * time.Second
)

// inheritVIPsFromPreviousSpeaker finds the VIPs that the node's previous speaker has left in the kernel, tells the elector
// about them, and returns them.
func (s *Speaker) inheritVIPsFromPreviousSpeaker(ctx context.Context) []model.Binding {
	if s.config.Inherit == nil {
		return nil
	}
	owned, errTable := s.config.Kernel.Table.Owned(ctx)
	bound, errBound := s.config.Kernel.Addresses.Bound()
	if errors.Join(errTable, errBound) != nil {
		// The error can be ignored, because the first reconcile fails in the same way and reports it.
		return nil
	}
	ours := model.SetOf(owned)
	bound = slices.DeleteFunc(bound, func(b model.Binding) bool { return !ours[b.Addr] || b.Interface == "" })
	s.config.Inherit(election.InheritedVIPs{VIPs: model.Map(bound, vipNameOf)})
	return bound
}

// keepVIPsOfPreviousSpeakerAlive keeps the VIPs that the previous speaker left on the node from expiring, until this
// speaker has joined the election. It extends their address lifetimes repeatedly, because joining needs the API server
// and can take long.
//
// The exception is a VIP for which another host answers ARP or NDP. That VIP expires after restartLifetimeMargin.
func (s *Speaker) keepVIPsOfPreviousSpeakerAlive(ctx context.Context, inherited []model.Binding) {
	var users map[netip.Addr]model.AddressClaim
	isTaken := func(b model.Binding) bool {
		user, found := users[b.Addr]
		return found && !user.Probing && !user.Unconfirmed
	}
	for pause := typicalJoinTime; len(inherited) > 0; pause = inheritedVIPProbeInterval {
		model.Sleep(ctx, pause)
		if ctx.Err() != nil || s.elector.Status().Joined {
			return
		}
		err := s.datapath.ExtendLifetimes(inherited, election.DefaultTiming().RestartGrace)
		// Ignore the error, because a probe that could not be sent is no reason to give up a VIP.
		users, _ = s.config.Kernel.Announcer.Probe(ctx, inherited)
		taken := slices.DeleteFunc(slices.Clone(inherited), func(b model.Binding) bool { return !isTaken(b) })
		inherited = slices.DeleteFunc(inherited, isTaken)
		if err := errors.Join(err, s.datapath.ExtendLifetimes(taken, restartLifetimeMargin)); err != nil {
			klog.FromContext(ctx).Error(err, "Cannot extend the lifetime of the VIP addresses that the previous speaker left on this node, "+
				"so they may expire")
		}
		s.config.Inherit(election.InheritedVIPs{VIPs: model.Map(inherited, vipNameOf), NoOtherHostAnswers: true})
	}
}

func vipNameOf(b model.Binding) string { return viprequest.VIPName(b.Addr) }
