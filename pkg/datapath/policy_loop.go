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
	wanted   []netip.Addr // the argument of the last EnsurePolicyLoop
	loop     model.PolicyLoop
	bypass   error // why the policy loop lacks some of the wanted pods
	rejected bool  // the kernel did not know the rules of the policy loop

	hasPlaceholder bool // AddLoopPlaceholder has followed the last EnsurePolicyLoop

	links      []string
	linksKnown bool
}

// ensurePolicyLoop sets up the policy loop, which leads connections to pods of this node through the forward
// hook, where NetworkPolicies apply: see model.LoopOut. It adds to the wanted state what only the kernel knows
// about the pods: their interfaces and the source IPs of the routes to them. If the policy loop fails, IPVS
// sends to the pods directly.
func (s *step) ensurePolicyLoop(ctx context.Context) {
	pods := s.want.Pods
	known := &s.localPods
	rulesNeedPodLinks := len(s.want.PodTunnels) > 0 || slices.ContainsFunc(s.want.VIPs, func(vip *model.VIP) bool {
		return len(vip.SourceRanges) > 0 || len(vip.InternalServiceProxyFrontends) > 0 || vip.ForwardsByDSR
	})
	links := s.podLinks(rulesNeedPodLinks || slices.ContainsFunc(pods, netip.Addr.IsUnspecified))
	if len(links) == 0 && slices.ContainsFunc(pods, netip.Addr.IsUnspecified) {
		pods = slices.DeleteFunc(slices.Clone(pods), netip.Addr.IsUnspecified)
	}
	if s.cache[LayerAddresses] != cacheValid || !slices.Equal(known.wanted, pods) {
		known.wanted = pods
		known.hasPlaceholder = false
		known.loop, known.bypass = s.configurePolicyLoop(ctx, pods)
	}
	s.want.Pods = known.loop.Pods
	s.want.PodSourceIPs = known.loop.SourceIPs
	s.outcome.PolicyBypass = known.bypass
	if rulesNeedPodLinks {
		s.want.PodLinks = links
	}
	if slices.ContainsFunc(s.want.Pods, netip.Addr.IsUnspecified) {
		s.want.LoopLinks = links
	}
}

// addLoopPlaceholder follows the write of the nftables table, which closes the placeholder. If it fails, the final table has no
// policy loop, and IPVS sends to the pods directly.
func (s *step) addLoopPlaceholder() {
	known := &s.localPods
	if len(known.loop.Pods) == 0 || known.hasPlaceholder {
		return
	}
	made, err := s.kernel.Addresses.AddLoopPlaceholder()
	s.outcome.Writes += made
	known.hasPlaceholder = err == nil
	if err != nil {
		known.loop, known.bypass = model.PolicyLoop{}, err
		s.want.Pods, s.want.PodSourceIPs, s.want.LoopLinks = nil, nil, nil
		s.outcome.PolicyBypass = err
	}
}

// podLinks returns the interfaces of pods, if they are needed.
func (s *step) podLinks(needed bool) []string {
	known := &s.localPods
	if !needed {
		known.linksKnown = false
		return nil
	}
	if s.cache[LayerAddresses] != cacheValid || !known.linksKnown {
		links, err := s.kernel.Addresses.PodLinks()
		known.linksKnown = err == nil
		if err != nil {
			s.vipErrs = append(s.vipErrs, err)
		} else {
			known.links = links
		}
	}
	// Clients arrive where VIPs are bound, even if the interface has no network.
	links := slices.Clone(known.links)
	for i, b := range s.want.Bindings {
		if i == 0 || b.Interface != s.want.Bindings[i-1].Interface {
			links = slices.DeleteFunc(links, func(name string) bool { return name == b.Interface })
		}
	}
	return links
}

// configurePolicyLoop programs the devices, routes and sysctls of the policy loop. After the kernel has rejected
// its nftables rules, it first checks them again.
func (s *step) configurePolicyLoop(ctx context.Context, pods []netip.Addr) (model.PolicyLoop, error) {
	var rejected error
	if len(pods) > 0 && s.localPods.rejected {
		rejected = CheckPolicyLoop(ctx, s.kernel.Table)
		if rejected != nil {
			pods = nil
		}
		s.localPods.rejected = rejected != nil
	}
	loop, made, err := s.kernel.Addresses.EnsurePolicyLoop(pods)
	s.outcome.Writes += made
	if made > 0 && len(loop.Pods) > 0 {
		changed, err := s.applySysctls() // a new device has no settings yet
		s.outcome.Writes += len(changed)
		if err != nil {
			return model.PolicyLoop{}, err
		}
	}
	if rejected != nil {
		return loop, rejected
	}
	return loop, err
}

// disableRejectedPolicyLoop runs after a failed write of the nftables table. If the rules of the policy loop are
// the cause, it turns the policy loop off and returns true. A check before the first write would delay the first
// pod of every node.
func (s *step) disableRejectedPolicyLoop(ctx context.Context) bool {
	known := &s.localPods
	if len(s.want.Pods) == 0 || known.rejected || CheckPolicyLoop(ctx, s.kernel.Table) == nil ||
		s.kernel.Table.Check(ctx, model.NodeState{}) != nil {
		return false
	}
	known.rejected = true
	known.wanted = nil
	return true
}

// queueLoopFlush hands the second pass of the policy loop to FlushLocalConnections after a repair of IPVS. A connection
// that IPVS has forgotten takes the loop again. conntrack has seen only its SYN there, and would call it invalid.
func (s *step) queueLoopFlush() {
	if len(s.want.Pods) > 0 && s.outcome.Repairs[LayerIPVS].Count > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stale.Loop = true
	}
}

// CheckPolicyLoop reports an error if the kernel rejects the rules of the policy loop: see model.LoopOut.
func CheckPolicyLoop(ctx context.Context, table Table) error {
	sample := model.NodeState{Shared: model.Shared{Pods: []netip.Addr{netip.IPv4Unspecified()}}}
	if err := table.Check(ctx, sample); err != nil {
		return fmt.Errorf("the kernel rejected %w. Use a kernel with CONFIG_NF_CONNTRACK_ZONES", err)
	}
	return nil
}
