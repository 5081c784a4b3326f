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

// Standalone is a fairlead-lb that may run on the speaker's node. Its VIPs come first, whichever host holds them,
// because one of them may be the address of the control plane.
type Standalone interface {
	// VIPs returns its sorted VIPs.
	VIPs(context.Context) ([]netip.Addr, error)
	// Yield tells it which of them the cluster has, too.
	Yield(context.Context, []netip.Addr) error
}

// standaloneWatch follows the VIPs of a Standalone. No event tells of them on a standby.
type standaloneWatch struct {
	standalone Standalone // may be nil
	cluster    Cluster
	notify     func()
	vips       atomic.Pointer[[]netip.Addr]
}

func (w *standaloneWatch) run(ctx context.Context) {
	if w.standalone == nil {
		return
	}
	for range tick.Every(ctx, idleCheckEvery, nil) {
		w.read(ctx)
	}
}

// read reads the VIPs of fairlead-lb, and tells it of conflicts. After an error the last VIPs count.
func (w *standaloneWatch) read(ctx context.Context) {
	if w.standalone == nil {
		return
	}
	vips, err := w.standalone.VIPs(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the VIPs of fairlead-lb")
		return
	}
	if !slices.Equal(vips, w.last()) {
		w.vips.Store(&vips)
		w.notify()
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

func (w *standaloneWatch) last() []netip.Addr {
	return *cmp.Or(w.vips.Load(), new([]netip.Addr))
}
