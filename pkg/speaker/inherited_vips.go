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
	// typicalJoinTime is how long a speaker usually needs to join the election while the API server works. A speaker that joins
	// within this time never probes for the previous speaker's VIPs.
	typicalJoinTime = 500 * time.Millisecond
	// inheritedARPProbeInterval is the time between two ARP or NDP probes for the VIPs of the previous speaker.
	inheritedARPProbeInterval = 2 * time.Second
)

// adoptPreviousVIPs finds the VIPs that the node's previous speaker has left in the kernel, passes them to the election, and
// returns them.
func (s *Speaker) adoptPreviousVIPs(ctx context.Context) []model.Binding {
	if s.config.Inherit == nil {
		return nil
	}
	owned, errTable := s.config.Kernel.Table.Owned(ctx)
	bound, errBound := s.config.Kernel.Addresses.Bound()
	if errors.Join(errTable, errBound) != nil {
		return nil // the first reconcile fails in the same way, and reports the error
	}
	ours := model.SetOf(owned)
	bound = slices.DeleteFunc(bound, func(b model.Binding) bool { return !ours[b.Addr] || b.Interface == "" })
	s.config.Inherit(election.InheritedVIPs{VIPs: model.Map(bound, vipNameOf)})
	return bound
}

// keepPreviousVIPsUntilJoined extends the lifetimes of the previous speaker's VIPs until this speaker has joined the election,
// which needs the API server. If another host answers for a VIP, the VIP expires after restartLifetimeMargin.
func (s *Speaker) keepPreviousVIPsUntilJoined(ctx context.Context, kept []model.Binding) {
	var users map[netip.Addr]model.AddressClaim
	isTaken := func(b model.Binding) bool {
		user, found := users[b.Addr]
		return found && !user.Probing && !user.Unconfirmed
	}
	for pause := typicalJoinTime; len(kept) > 0; pause = inheritedARPProbeInterval {
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		if ctx.Err() != nil || s.elector.Status().Joined {
			return
		}
		err := s.datapath.ExtendLifetimes(kept, election.DefaultTiming().RestartGrace)
		users, _ = s.config.Kernel.Announcer.Probe(ctx, kept) // a probe that could not be sent is no reason to give up a VIP
		taken := slices.DeleteFunc(slices.Clone(kept), func(b model.Binding) bool { return !isTaken(b) })
		kept = slices.DeleteFunc(kept, isTaken)
		if err := errors.Join(err, s.datapath.ExtendLifetimes(taken, restartLifetimeMargin)); err != nil {
			klog.FromContext(ctx).Error(err, "Cannot extend the lifetime of the VIP addresses that the previous speaker left on this node, "+
				"so they may expire")
		}
		s.config.Inherit(election.InheritedVIPs{VIPs: model.Map(kept, vipNameOf), NoOtherHostAnswers: true})
	}
}

func vipNameOf(b model.Binding) string { return viprequest.VIPName(b.Addr) }
