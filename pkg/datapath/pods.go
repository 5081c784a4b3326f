package datapath

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// localPods is what the kernel last said about the pods of this node.
type localPods struct {
	wanted   []netip.Addr // the argument of the last Loop
	loop     model.Loop
	bypass   error // why the loop lacks some of the wanted pods
	accepted bool  // the kernel knows the rules of the loop

	restricted bool // a VIP has source ranges
	links      []string
}

// preparePods makes the loop for the pods of this node, and adds to the wanted state what only the kernel
// knows about them. If the loop fails, IPVS sends to the pods directly.
func (s *step) preparePods(ctx context.Context) {
	known, doubted := &s.localPods, s.trust[LayerAddresses] != trusted
	if doubted || !slices.Equal(known.wanted, s.want.Pods) {
		known.wanted = s.want.Pods
		known.loop, known.bypass = s.makeLoop(ctx)
	}
	s.want.Pods, s.want.Origins, s.outcome.Bypass = known.loop.Pods, known.loop.Origins, known.bypass

	restricted := slices.ContainsFunc(s.want.VIPs, func(vip *model.VIP) bool { return len(vip.SourceRanges) > 0 })
	if !restricted {
		known.restricted, known.links = false, nil
		return
	}
	if doubted || !known.restricted {
		links, err := s.kernel.Addresses.PodLinks()
		if known.restricted, known.links = err == nil, links; err != nil {
			s.vipErrs = append(s.vipErrs, err)
		}
	}
	// Clients arrive where VIPs are bound, even if the interface has no network.
	s.want.PodLinks = slices.Clone(known.links)
	for i, b := range s.want.Bindings {
		if i == 0 || b.Interface != s.want.Bindings[i-1].Interface {
			s.want.PodLinks = slices.DeleteFunc(s.want.PodLinks, func(name string) bool { return name == b.Interface })
		}
	}
}

func (s *step) makeLoop(ctx context.Context) (model.Loop, error) {
	pods := s.want.Pods
	var refused error
	if len(pods) > 0 && !s.localPods.accepted {
		if refused = CheckLoop(ctx, s.kernel.Table); refused != nil {
			pods = nil
		}
		s.localPods.accepted = refused == nil
	}
	loop, made, err := s.kernel.Addresses.Loop(pods)
	if s.outcome.Writes += made; made > 0 && len(loop.Pods) > 0 {
		changed, err := s.applySysctls() // a new device has no settings yet
		if s.outcome.Writes += len(changed); err != nil {
			return model.Loop{}, err
		}
	}
	if refused != nil {
		return loop, refused
	}
	return loop, err
}

// CheckLoop reports an error if the kernel refuses the rules of the loop: see model.LoopOut.
func CheckLoop(ctx context.Context, table Table) error {
	trial := model.NodeState{Shared: model.Shared{Pods: []netip.Addr{netip.IPv4Unspecified()}}}
	if err := table.Check(ctx, trial); err != nil {
		return fmt.Errorf("the kernel refuses %w: run a kernel with CONFIG_NF_CONNTRACK_ZONES", err)
	}
	return nil
}
