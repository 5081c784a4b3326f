package speaker

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync/atomic"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// Standalone gives access to a fairlead-lb (the load balancer that runs without Kubernetes) that may run on the
// speaker's node.
//
// If the cluster and fairlead-lb have the same VIP, fairlead-lb has priority, because one of its VIPs may be the
// address of the control plane. The speaker does not serve such a VIP, even while another fairlead-lb host holds it.
type Standalone interface {
	// VIPs returns the sorted VIPs of the standalone load balancer.
	VIPs(context.Context) ([]netip.Addr, error)
	// Yield tells the standalone load balancer which of its VIPs the cluster also uses. The speaker leaves these VIPs
	// to it.
	Yield(context.Context, []netip.Addr) error
}

// standaloneLBPoller polls the VIPs of a fairlead-lb (the load balancer that runs without Kubernetes) on this node.
// Watching the node's addresses would not find all of these VIPs, because another fairlead-lb host may hold some of
// them.
type standaloneLBPoller struct {
	// standaloneLBClient is nil if the speaker does not look for a standalone load balancer.
	standaloneLBClient Standalone
	cluster            Cluster
	requestReconcile   func()
	polledVIPs         atomic.Pointer[[]netip.Addr]
}

func (w *standaloneLBPoller) run(ctx context.Context) {
	if w.standaloneLBClient == nil {
		return
	}
	for range tick.Every(ctx, idleDriftCheckInterval, nil) {
		w.poll(ctx)
	}
}

// poll reads the VIPs of the standalone load balancer on this node, and tells it which of them the cluster also uses.
// After an error it keeps the last known VIPs.
func (w *standaloneLBPoller) poll(ctx context.Context) {
	if w.standaloneLBClient == nil {
		return
	}
	vips, err := w.standaloneLBClient.VIPs(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the VIPs of fairlead-lb")
		return
	}
	if !slices.Equal(vips, w.lastPolledVIPs()) {
		w.polledVIPs.Store(&vips)
		w.requestReconcile()
	}
	conflicts := slices.DeleteFunc(slices.Clone(vips), func(addr netip.Addr) bool {
		vip := w.cluster.VIP(viprequest.VIPName(addr))
		return vip == nil || !vip.Spec.InUse()
	})
	if err := w.standaloneLBClient.Yield(ctx, conflicts); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot notify fairlead-lb on this node that some of its VIPs are also in use "+
			"in the cluster", "vips", conflicts)
	}
}

func (w *standaloneLBPoller) lastPolledVIPs() []netip.Addr {
	return *cmp.Or(w.polledVIPs.Load(), new([]netip.Addr))
}
