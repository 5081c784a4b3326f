package speaker

import (
	"context"
	"net/netip"
	"slices"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// publishedBlockers limits the VIPs with a rule of a firewall in a heartbeat.
const publishedBlockers = 8

// readBlockers finds the rules of firewalls against single VIPs that this node serves, or may serve next.
func (s *Speaker) readBlockers(ctx context.Context) {
	var vips []netip.Addr
	for _, r := range s.table.published() {
		if part := r.planned(); part.State != nil && !part.IsBackendOnly() {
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
			if chains[vip] != "" && len(found) < publishedBlockers {
				found = append(found, model.VIPProblem{VIP: vip, Reason: chains[vip]})
			}
		}
	}
	if !slices.Equal(s.publishedBlockers(), found) {
		s.blockers.Store(&found)
		s.Notify()
	}
}

func (s *Speaker) publishedBlockers() []model.VIPProblem {
	if found := s.blockers.Load(); found != nil {
		return *found
	}
	return nil
}
