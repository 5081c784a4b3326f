package cordon

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// conntrackReadTimeout limits the time for reading the conntrack table, which may have millions of entries.
const conntrackReadTimeout = 5 * time.Second

// findBusyVIPs returns the VIPs that have TCP connections or UDP flows, or whose connections cannot be counted. It reads
// conntrack only for the connections that IPVS does not know.
func (k *Keeper) findBusyVIPs(ctx context.Context, vips []VIP) map[netip.Addr]bool {
	isBusy, needsConntrack := map[netip.Addr]bool{}, map[netip.Addr]bool{}
	var failure error
	for _, vip := range vips {
		has, err := k.hasIPVSConnections(vip)
		if err != nil {
			failure = err
		}
		switch {
		case has, err != nil, k.hasUncountableFrontend(vip):
			isBusy[vip.Addr] = true
		case vip.Exposed, vip.HasEgress, len(vip.ServiceProxyFrontends) > 0, len(vip.Relayed) > 0:
			needsConntrack[vip.Addr] = true
		}
	}
	if err := errors.Join(failure, k.markTrackedVIPs(needsConntrack, isBusy)); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot count the connections of some VIPs, so they stay on the cordoned node")
	}
	return isBusy
}

func (k *Keeper) hasIPVSConnections(vip VIP) (bool, error) {
	for _, service := range vip.VirtualServices {
		counts, err := k.config.OpenConnections(service.Frontend)
		if err != nil {
			return false, err
		}
		for _, count := range counts {
			if count > 0 {
				return true, nil
			}
		}
	}
	return false, nil
}

// hasUncountableFrontend reports whether the service proxy may have connections to a VIP that Config.Tracked omits.
func (k *Keeper) hasUncountableFrontend(vip VIP) bool {
	return slices.ContainsFunc(vip.ServiceProxyFrontends, func(f model.Frontend) bool {
		return f.Proto != model.TCP || k.config.ProxySkipsConntrack()
	})
}

// markTrackedVIPs marks the VIPs that have a connection in conntrack as busy, or all of them if conntrack cannot be read.
func (k *Keeper) markTrackedVIPs(vips, isBusy map[netip.Addr]bool) (err error) {
	isComplete := false
	if len(vips) > 0 && k.config.Tracked != nil {
		isComplete, err = k.config.Tracked(time.Now().Add(conntrackReadTimeout), func(c model.Connection) {
			for _, addr := range [...]netip.Addr{c.To.Addr(), c.SourceIP} {
				if vips[addr] && c.Replied {
					isBusy[addr] = true
				}
			}
		})
	}
	if !isComplete || err != nil {
		for addr := range vips {
			isBusy[addr] = true
		}
	}
	return err
}
