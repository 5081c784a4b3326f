package standalone

import (
	"context"
	"maps"
	"net/netip"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

// A new holder adds its routes within routeWithin, and restores removed ones within restoreWithin.
const routeWithin, restoreWithin = 100 * time.Millisecond, 2 * time.Second

// RouteNetworks gives the VIPs with a prefix length their routes while this host has them, until the context ends.
// For sync see netif.Kernel.SyncVIPNetworks.
func (h *Host) RouteNetworks(ctx context.Context, sync func(map[model.Binding]netip.Prefix) (int, error)) {
	var synced map[model.Binding]netip.Prefix
	var syncedAt time.Time
	var failure error
	for clock := tick.From(ctx); ctx.Err() == nil; {
		period := routeWithin
		if len(h.File().Networks) == 0 {
			period = checkFileEvery
		}
		select {
		case <-ctx.Done(): // one more pass, for the VIPs that were handed over
		case <-clock.Next(period):
		}
		if h.Speaker.Ready() != nil { // the VIPs of an earlier process keep their routes
			continue
		}
		want := h.boundNetworks()
		mayHaveDrifted := (len(want) > 0 || failure != nil) && time.Since(syncedAt) >= restoreWithin
		if synced != nil && maps.Equal(want, synced) && !mayHaveDrifted {
			continue
		}
		_, err := sync(want)
		if err != nil && failure == nil {
			klog.FromContext(ctx).Error(err, "Cannot add the route for a VIP's subnet, will retry")
		}
		synced = want
		syncedAt = time.Now()
		failure = err
	}
}

func (h *Host) boundNetworks() map[model.Binding]netip.Prefix {
	networks := map[model.Binding]netip.Prefix{}
	for vip, network := range h.File().Networks {
		device := h.Speaker.BoundOn(vip)
		if holder, _ := h.Elector.Holder(vip); device != "" && holder == h.Name {
			addr, _ := viprequest.ParseVIPName(vip) // the file has only addresses
			networks[model.Binding{Addr: addr, Interface: device}] = network
		}
	}
	return networks
}
