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

// Standalone is a fairlead-lb that may run on the speaker's node. Its VIPs take precedence over those of the cluster, no matter
// which host holds them, because one of them may be the address of the control plane.
type Standalone interface {
	// VIPs returns the VIPs of fairlead-lb, sorted.
	VIPs(context.Context) ([]netip.Addr, error)
	// Yield tells fairlead-lb which of its VIPs the cluster also uses.
	Yield(context.Context, []netip.Addr) error
}

// standaloneLBPoller polls the VIPs of a fairlead-lb on this node. It must poll, because no address event occurs while that
// fairlead-lb is a standby.
type standaloneLBPoller struct {
	standalone       Standalone // may be nil
	cluster          Cluster
	requestReconcile func()
	vips             atomic.Pointer[[]netip.Addr]
}

func (w *standaloneLBPoller) run(ctx context.Context) {
	if w.standalone == nil {
		return
	}
	for range tick.Every(ctx, idleDriftCheckInterval, nil) {
		w.poll(ctx)
	}
}

// poll reads the VIPs of fairlead-lb, and tells it which of them conflict with the cluster's. After an error it keeps the last
// known VIPs.
func (w *standaloneLBPoller) poll(ctx context.Context) {
	if w.standalone == nil {
		return
	}
	vips, err := w.standalone.VIPs(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the VIPs of fairlead-lb")
		return
	}
	if !slices.Equal(vips, w.lastVIPs()) {
		w.vips.Store(&vips)
		w.requestReconcile()
	}
	conflicts := slices.DeleteFunc(slices.Clone(vips), func(addr netip.Addr) bool {
		vip := w.cluster.VIP(viprequest.VIPName(addr))
		return vip == nil || !vip.Spec.InUse()
	})
	if err := w.standalone.Yield(ctx, conflicts); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot notify fairlead-lb on this node that some of its VIPs are also in use "+
			"in the cluster", "vips", conflicts)
	}
}

func (w *standaloneLBPoller) lastVIPs() []netip.Addr {
	return *cmp.Or(w.vips.Load(), new([]netip.Addr))
}
