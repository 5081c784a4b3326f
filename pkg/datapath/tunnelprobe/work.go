package tunnelprobe

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// work is the argument of Trials.Set.
type work struct {
	model.NodeState
	cluster Cluster
}

// target is a frontend whose packets may come through a tunnel.
type target struct {
	model.Frontend
	backend netip.Addr // one on this node, if there is any
}

// end returns an address at which the node takes packets of a family in tunnels.
func (w *work) end(is6 bool) netip.Addr { return first(w.TunnelEndpoints, is6) }

func first(addresses []netip.Addr, is6 bool) netip.Addr {
	i := slices.IndexFunc(addresses, func(a netip.Addr) bool { return a.Is6() == is6 && a.IsGlobalUnicast() })
	if i < 0 {
		return netip.Addr{}
	}
	return addresses[i]
}

// served yields the frontends of a family with a backend on this node. Tunnels with another family
// outside than inside are left out.
func (w *work) served(is6 bool) func(yield func(target) bool) {
	return func(yield func(target) bool) {
		for _, vip := range w.VIPs {
			if vip.Addr.Is6() != is6 {
				continue
			}
			for i := range vip.VirtualServices {
				s := &vip.VirtualServices[i]
				if s.Mark.IsDecap() && len(s.Backends) > 0 &&
					!yield(target{s.ByAddress(), s.Backends[0].Addr.Addr()}) {
					return
				}
			}
			for _, r := range vip.DSRBackends {
				if r.TunnelEndpoint.IsValid() && r.TunnelEndpoint.Is6() == is6 && !yield(target{r.Frontend, r.TunnelEndpoint}) {
					return
				}
			}
		}
	}
}

func (w *work) hasBackends(is6 bool) bool {
	for range w.served(is6) {
		return true
	}
	return false
}

// targets returns the frontends to try. A node without backends tries one frontend that could get some.
func (w *work) targets(is6 bool) []target {
	if all := slices.Collect(w.served(is6)); len(all) > 0 {
		return all
	}
	for _, vip := range w.VIPs {
		for i := range vip.VirtualServices {
			if s := &vip.VirtualServices[i]; s.Mark != 0 && vip.Addr.Is6() == is6 {
				return []target{{Frontend: s.ByAddress()}}
			}
		}
	}
	return nil
}

// Made-up clients. Routers forward nothing to these addresses (RFC 7600, RFC 6666).
var strangers = map[bool]netip.Addr{
	false: netip.MustParseAddr("192.0.0.8"), true: netip.MustParseAddr("100::7475"),
}

// client returns a client of a frontend, or no address if this node could answer none. The client is a
// stranger if possible, because a firewall may admit nodes and no clients.
func (t *Prober) client(w *work, f model.Frontend, partner netip.Addr) netip.Addr {
	candidates := []netip.Addr{strangers[f.Addr.Is6()], partner}
	for _, ranges := range w.VIPs.Find(f.Addr).SourceRanges {
		if ranges.Frontend != f {
			continue
		}
		networks := ranges.Networks.Prefixes()
		for _, network := range networks[:min(len(networks), 4)] {
			candidates = slices.Insert(candidates, len(candidates)-1, network.Addr().Next(), network.Addr())
		}
		candidates = slices.DeleteFunc(candidates, func(addr netip.Addr) bool {
			return !slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(addr) })
		})
	}
	for _, addr := range candidates {
		if mtu, _ := t.config.Way(addr); mtu > 0 && addr.IsGlobalUnicast() && w.VIPs.Find(addr) == nil &&
			(addr.Is6() || addr.As4()[0] != 0) {
			return addr
		}
	}
	return netip.Addr{}
}
