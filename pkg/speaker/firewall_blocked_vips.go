package speaker

import (
	"context"
	"net/netip"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

// reportBlockedVIPs adds an entry to the node's list of problems for each VIP that a firewall rule blocks. It checks
// only the VIPs that this node serves or may take over.
func (f *firewallChecker) reportBlockedVIPs(ctx context.Context, rows []*vipStateRow) {
	var vips []netip.Addr
	for _, r := range rows {
		if vipPlan := r.planOrEmpty(); vipPlan.State != nil && !vipPlan.IsBackendOnly() {
			vips = append(vips, r.addr)
		}
	}
	var found []reason.Problem
	if f.listBlockedVIPs != nil && len(vips) > 0 {
		chains, err := f.listBlockedVIPs(ctx)
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot read the firewall rules of this node")
			return
		}
		for _, vip := range vips {
			if chains[vip] != "" {
				found = append(found, reason.Problem{Finding: reason.Blocked.For(vip, chains[vip]), VIP: vip})
			}
		}
	}
	f.nodeProblems.Set("blocked VIPs", found...)
}
