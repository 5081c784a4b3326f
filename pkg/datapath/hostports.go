package datapath

import (
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// A bound VIP is a local address, so a host port with the number of a delegated frontend could take its connections:
// see pkg/datapath/nftables/rules/hostports.nft. The node probes for host ports before it binds a VIP, and with each Check.

// hostPorts is the last search for host ports.
type hostPorts struct {
	probes []model.Frontend // the ports of delegated frontends, at the addresses of this node
	found  []model.Frontend // see Table.HostPorts
}

// detoursOf returns the detours of all VIPs for whose family the node has an address.
func detoursOf(state model.NodeState) iter.Seq2[*model.VIP, model.HostPortRedirect] {
	return func(yield func(*model.VIP, model.HostPortRedirect) bool) {
		for _, node := range state.NodePortAddresses {
			for _, vip := range state.VIPs {
				for _, d := range vip.HostPortRedirects {
					d.Node = node
					if node.Is4() == d.Addr.Is4() && !yield(vip, d) {
						return
					}
				}
			}
		}
	}
}

func probesFor(state model.NodeState) (probes []model.Frontend) {
	for _, d := range detoursOf(state) {
		probes = append(probes, model.Frontend{Addr: d.Node, Port: d.Port, Proto: d.Proto})
	}
	return slices.Compact(model.Sorted(probes, model.Frontend.Compare))
}

// recallHostPorts takes the detours that are known before the table changes. A new speaker reads what the last
// one has found.
func (s *step) recallHostPorts() {
	if s.trust[LayerNFTables] == unknown && s.hostPorts.probes == nil {
		s.findHostPorts(nil)
	}
	s.takeDetours()
}

// probeHostPorts takes the detours that new frontends need. The table must have these frontends.
func (s *step) probeHostPorts() {
	probes := probesFor(s.want)
	if s.tableRead || !slices.Equal(probes, s.hostPorts.probes) {
		s.findHostPorts(probes)
		s.takeDetours()
	}
}

func (s *step) findHostPorts(probes []model.Frontend) {
	found, err := s.kernel.Table.HostPorts(probes)
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
		return
	}
	s.hostPorts = hostPorts{probes, found}
}

// takeDetours adds the detours of the frontends that meet a host port to the wanted state.
func (s *step) takeDetours() {
	s.want.HostPortRedirects = nil
	if len(s.hostPorts.found) == 0 {
		return
	}
	servers := map[model.Frontend][]netip.Addr{}
	for _, f := range s.hostPorts.found {
		servers[portOf(f)] = append(servers[portOf(f)], f.Addr)
	}
	for vip, d := range detoursOf(s.want) {
		if met := servers[portOf(d.Frontend)]; len(met) > 0 {
			d.HostPortPods = strangersOf(vip, met)
			s.want.HostPortRedirects = append(s.want.HostPortRedirects, d)
		}
	}
}

// portOf returns a frontend with only the family of its address.
func portOf(f model.Frontend) model.Frontend {
	f.Addr = netip.PrefixFrom(f.Addr, 0).Masked().Addr()
	return f
}

// strangersOf returns the servers that must get no connection of a VIP. Any host port may serve a receiver.
func strangersOf(vip *model.VIP, servers []netip.Addr) []netip.Addr {
	if len(vip.DSRBackends) > 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(servers), func(server netip.Addr) bool {
		return slices.Contains(vip.Endpoints, server)
	})
}

// hostPortsChanged probes as often as dumpShare allows, and reports whether a host port has come or gone.
func (d *Datapath) hostPortsChanged(last hostPorts) bool {
	started := time.Now()
	if len(last.probes) == 0 || started.Before(d.nextProbe) {
		return false
	}
	found, err := d.kernel.Table.HostPorts(last.probes)
	d.nextProbe = started.Add(min(dumpShare*time.Since(started), longestProbePause))
	return err == nil && !slices.Equal(found, last.found)
}

// longestProbePause is far less than the time for which the table remembers a host port.
const longestProbePause = 5 * time.Second
