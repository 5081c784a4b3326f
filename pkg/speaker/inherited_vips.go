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
	// inheritedARPProbeInterval is the time between two ARP or NDP probes for the VIPs of the previous speaker.
	inheritedARPProbeInterval = 2 * time.Second
)

// adoptVIPsOfPreviousSpeaker finds the VIPs that the node's previous speaker has left in the kernel, tells the elector
// about them, and returns them.
func (s *Speaker) adoptVIPsOfPreviousSpeaker(ctx context.Context) []model.Binding {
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

// keepAdoptedVIPsUntilElectionJoined keeps the VIPs that the previous speaker left on the node until this speaker has
// joined the election. Joining needs the API server and can take long, so the method keeps extending the address
// lifetimes. If another host answers ARP or NDP for a VIP, the method lets that VIP expire after restartLifetimeMargin.
func (s *Speaker) keepAdoptedVIPsUntilElectionJoined(ctx context.Context, adopted []model.Binding) {
	var users map[netip.Addr]model.AddressClaim
	isTaken := func(b model.Binding) bool {
		user, found := users[b.Addr]
		return found && !user.Probing && !user.Unconfirmed
	}
	for pause := typicalJoinTime; len(adopted) > 0; pause = inheritedARPProbeInterval {
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		if ctx.Err() != nil || s.vipElector.Status().Joined {
			return
		}
		err := s.kernelDatapath.ExtendLifetimes(adopted, election.DefaultTiming().RestartGrace)
		// Ignore the error, because a probe that could not be sent is no reason to give up a VIP.
		users, _ = s.config.Kernel.Announcer.Probe(ctx, adopted)
		taken := slices.DeleteFunc(slices.Clone(adopted), func(b model.Binding) bool { return !isTaken(b) })
		adopted = slices.DeleteFunc(adopted, isTaken)
		if err := errors.Join(err, s.kernelDatapath.ExtendLifetimes(taken, restartLifetimeMargin)); err != nil {
			klog.FromContext(ctx).Error(err, "Cannot extend the lifetime of the VIP addresses that the previous speaker left on this node, "+
				"so they may expire")
		}
		s.config.Inherit(election.InheritedVIPs{VIPs: model.Map(adopted, vipNameOf), NoOtherHostAnswers: true})
	}
}

func vipNameOf(b model.Binding) string { return viprequest.VIPName(b.Addr) }
