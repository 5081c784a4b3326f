package datapath

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// A bound VIP is a local address, so a pod's hostPort with the port number of a service proxy frontend could
// take the frontend's connections: see the rules for host ports in pkg/datapath/nftables/rules. The node probes
// for host ports before it binds a VIP, and with each Check.

// hostPorts is the result of the last probe for host ports.
type hostPorts struct {
	probes []model.Frontend // this node's backends, and the ports of service proxy frontends at its addresses
	found  []model.Frontend // see Table.HostPorts
}

// possibleRedirects returns the host port redirects that the VIPs may need, for each NodePort address of the
// VIP's family.
func possibleRedirects(state model.NodeState) iter.Seq2[*model.VIP, model.HostPortRedirect] {
	return func(yield func(*model.VIP, model.HostPortRedirect) bool) {
		for _, node := range state.NodePortAddresses {
			for _, vip := range state.VIPs {
				for _, redirect := range vip.HostPortRedirects {
					redirect.Node = node
					if node.Is4() == redirect.Addr.Is4() && !yield(vip, redirect) {
						return
					}
				}
			}
		}
	}
}

// hostPortProbes returns the ports at which a host port would collide with a frontend, or be a backend.
func (s *step) hostPortProbes() []model.Frontend {
	probes := map[model.Frontend]bool{} // most VIPs have the same few ports
	for _, redirect := range possibleRedirects(s.want) {
		probes[model.Frontend{Addr: redirect.Node, Port: redirect.Port, Proto: redirect.Proto}] = true
	}
	for _, own := range s.possibleOwnHostPorts(s.want.VIPs) {
		probes[probeOf(own)] = true
	}
	return slices.SortedFunc(maps.Keys(probes), model.Frontend.Compare)
}

// addKnownHostPortRedirects adds the redirects for the host ports that are known before the table changes. A new
// speaker reads from the table what the last speaker has found.
func (s *step) addKnownHostPortRedirects() {
	if s.cache[LayerNFTables] == cacheUnknown && s.hostPorts.probes == nil {
		s.findHostPorts(nil)
	}
	s.want.ProbesOwnBackends = s.mayHaveOwnHostPorts()
	s.withOwnHostPorts = s.want.VIPs
	s.want.VIPs = s.withoutOwnHostPorts(s.withOwnHostPorts)
	s.setHostPortRedirects()
	s.redirectToOwnHostPorts(s.before) // IPVS still has these weights
}

// probeHostPorts looks for host ports at new frontends and backends. The table must already have the rules for probes.
func (s *step) probeHostPorts() {
	probes := s.hostPortProbes()
	if s.tableRead || !slices.Equal(probes, s.hostPorts.probes) {
		s.findHostPorts(probes)
		s.want.VIPs = s.withoutOwnHostPorts(s.withOwnHostPorts)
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

// setHostPortRedirects puts a redirect into the wanted state for each frontend that collides with a host port, or needs one.
func (s *step) setHostPortRedirects() {
	s.want.HostPortRedirects = nil
	if len(s.hostPorts.found) == 0 {
		return
	}
	pods := map[model.Frontend][]netip.Addr{}
	for _, f := range s.hostPorts.found {
		pods[portOf(f)] = append(pods[portOf(f)], f.Addr)
	}
	for vip, redirect := range possibleRedirects(s.want) {
		if colliding := pods[portOf(redirect.Frontend)]; len(colliding) > 0 {
			redirect.HostPortPods = unrelatedPods(vip, colliding)
			s.want.HostPortRedirects = append(s.want.HostPortRedirects, redirect)
		}
	}
	s.redirectToOwnHostPorts(s.want.VIPs)
}

// portOf returns a frontend with only the family of its address.
func portOf(f model.Frontend) model.Frontend {
	f.Addr = netip.PrefixFrom(f.Addr, 0).Masked().Addr()
	return f
}

// unrelatedPods returns the pods behind host ports that must get no connection of a VIP, because they are not
// its endpoints. On a DSR backend of the VIP, any host port may serve it.
func unrelatedPods(vip *model.VIP, pods []netip.Addr) []netip.Addr {
	if len(vip.DSRBackends) > 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(pods), func(pod netip.Addr) bool {
		return slices.Contains(vip.Endpoints, pod)
	})
}

// hostPortsChanged probes as often as probePauseFactor allows, and reports whether a host port has come or gone.
func (d *Datapath) hostPortsChanged(last hostPorts) bool {
	started := time.Now()
	if len(last.probes) == 0 || started.Before(d.nextProbe) {
		return false
	}
	found, err := d.kernel.Table.HostPorts(last.probes)
	d.nextProbe = started.Add(min(probePauseFactor*time.Since(started), longestProbePause))
	return err == nil && !slices.Equal(found, last.found)
}

// The pause after a probe is probePauseFactor times as long as the probe.
// longestProbePause is far less than the time for which the table remembers a host port.
const probePauseFactor, longestProbePause = 50, 5 * time.Second
