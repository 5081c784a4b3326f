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
func (f *firewalls) readBlockedVIPs(ctx context.Context, rows []*row) (changed bool) {
	var vips []netip.Addr
	for _, r := range rows {
		if vipPlan := r.planned(); vipPlan.State != nil && !vipPlan.IsBackendOnly() {
			vips = append(vips, r.addr)
		}
	}
	var found []model.VIPProblem
	if f.rulesAgainstVIPs != nil && len(vips) > 0 {
		chains, err := f.rulesAgainstVIPs(ctx)
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot read the firewall rules of this node")
			return false
		}
		for _, vip := range vips {
			if chains[vip] != "" && len(found) < maxBlockedVIPs {
				found = append(found, model.VIPProblem{VIP: vip, Reason: chains[vip]})
			}
		}
	}
	changed = !slices.Equal(f.publishedBlockedVIPs(), found)
	f.blockedVIPs.Store(&found)
	return changed
}

func (f *firewalls) publishedBlockedVIPs() []model.VIPProblem {
	if found := f.blockedVIPs.Load(); found != nil {
		return *found
	}
	return nil
}
