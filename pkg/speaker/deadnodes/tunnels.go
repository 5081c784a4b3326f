package deadnodes

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// With BGP and externalTrafficPolicy Local, every node with a pod has a tunnel to all others (model.LocalPort). Most of these
// tunnels are unused, so a node pings only through those that take connections or still have some.

// recountEvery is how often the connections in tunnels are counted again. A longer time only prolongs needless pings.
const recountEvery = time.Minute

// tunnelUse records the nodes to which this node may have connections in such tunnels.
type tunnelUse struct {
	vips        model.VIPs // the argument of the last FollowTunnels
	hostsByVIP  map[netip.Addr][]plan.HostBackend
	recountedAt time.Time
}

// FollowTunnels updates the index of backends with the tunnels that are in use. vips must be the state that the kernel has now,
// so that a port which tunnels nothing cannot get further connections after they were counted.
func (w *Monitor) FollowTunnels(vips model.VIPs) {
	if w.config.Pinger == nil {
		return
	}

	use := &w.tunnels
	if time.Since(use.recountedAt) >= recountEvery {
		use.recountedAt = time.Now()
		for addr := range use.hostsByVIP {
			w.setTunnelHosts(addr, w.tunnelHostsOf(vips.Find(addr)))
		}
	}

	for old, vip := range vips.Since(use.vips) {
		w.setTunnelHosts(cmp.Or(vip, old).Addr, w.tunnelHostsOf(vip))
	}
	use.vips = vips
}

func (w *Monitor) setTunnelHosts(vip netip.Addr, hosts []plan.HostBackend) {
	w.ReplaceBackends(w.tunnels.hostsByVIP[vip], hosts)
	if len(hosts) == 0 {
		delete(w.tunnels.hostsByVIP, vip)
	} else {
		w.tunnels.hostsByVIP[vip] = hosts
	}
}

// tunnelHostsOf returns the ends of a VIP's tunnels that may have TCP connections. vip may be nil.
func (w *Monitor) tunnelHostsOf(vip *model.VIP) (hosts []plan.HostBackend) {
	if vip == nil {
		return nil
	}

	for _, port := range vip.LocalPorts {
		service, _ := vip.MarkedService(port.Frontend, model.Mark.IsOutside)
		if port.Proto != model.TCP || len(service.Backends) == 0 {
			continue
		}

		var counts map[netip.AddrPort]int
		if port.Tunneled == model.TunnelNone {
			counts, _ = w.config.Connections(service.Frontend) // after an error, all nodes are pinged until the next count
		}
		for _, b := range service.Backends {
			if count, isCounted := counts[b.Addr]; count > 0 || !isCounted {
				hosts = append(hosts, plan.HostBackend{Host: b.Addr.Addr().String(), Addr: b.Addr, AtPrimaryIP: true})
			}
		}
	}
	return hosts
}
