package speaker

import (
	"context"
	"net/netip"
	"slices"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// maxBlockedVIPs limits how many VIPs a heartbeat lists as blocked by a firewall rule.
const maxBlockedVIPs = 8

// readBlockedVIPs finds the rules of firewalls against single VIPs that this node serves, or may serve next.
func (s *Speaker) readBlockedVIPs(ctx context.Context) {
	var vips []netip.Addr
	for _, r := range s.table.published() {
		if vipPlan := r.planned(); vipPlan.State != nil && !vipPlan.IsBackendOnly() {
			vips = append(vips, r.addr)
		}
	}
	var found []model.VIPProblem
	if s.config.BlockedVIPs != nil && len(vips) > 0 {
		chains, err := s.config.BlockedVIPs(ctx)
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot read the firewall rules of this node")
			return
		}
		for _, vip := range vips {
			if chains[vip] != "" && len(found) < maxBlockedVIPs {
				found = append(found, model.VIPProblem{VIP: vip, Reason: chains[vip]})
			}
		}
	}
	if !slices.Equal(s.publishedBlockedVIPs(), found) {
		s.blockedVIPs.Store(&found)
		s.Notify()
	}
}

func (s *Speaker) publishedBlockedVIPs() []model.VIPProblem {
	if found := s.blockedVIPs.Load(); found != nil {
		return *found
	}
	return nil
}
