package datapath

import (
	"iter"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// A bound VIP is a local address. So if a pod has a hostPort with the same number as a VIP port that the service proxy
// serves, the hostPort's DNAT rule could take that port's connections (see nftables/rules/hostports.nft). The node
// detects host ports by sending itself probe packets. It does so before it binds a VIP, and repeatedly in
// Datapath.Check.

// hostPortProbeResult is the result of the last probe for host ports.
type hostPortProbeResult struct {
	probedPorts []model.Frontend // the addresses and ports that were probed, as returned by hostPortProbes
	foundPorts  []model.Frontend // the host ports that were found, each with the DNAT target as its address
}

// candidateRedirects yields the redirects that the VIPs may need. If a host port has the same number as a frontend of
// the service proxy, a redirect sends the frontend's connections to its NodePort, so that the host port cannot capture
// them. Each redirect is yielded once for each of this node's NodePort addresses in the VIP's family.
func candidateRedirects(state model.NodeState) iter.Seq2[*model.VIP, model.HostPortRedirect] {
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

// hostPortProbes returns the addresses and ports of this node to probe for host ports: those at which a host port would
// collide with a service proxy frontend, and those of backends that may be host ports.
func (s *applyStep) hostPortProbes() []model.Frontend {
	probes := map[model.Frontend]bool{} // a set, because most VIPs have the same few ports
	for _, redirect := range candidateRedirects(s.want) {
		probes[model.Frontend{Addr: redirect.Node, Port: redirect.Port, Proto: redirect.Proto}] = true
	}
	for _, own := range s.localHostPortCandidates(s.want.VIPs) {
		probes[hostPortProbeFor(own)] = true
	}
	return slices.SortedFunc(maps.Keys(probes), model.Frontend.Compare)
}

// addKnownHostPortRedirects adds to the wanted state the redirects for the host ports that earlier probes have found.
// After a restart it reads the previous speaker's probe results from the nftables table.
func (s *applyStep) addKnownHostPortRedirects() {
	if s.cacheValidity[LayerNFTables] == cacheUnknown && s.hostPorts.probedPorts == nil {
		s.findHostPorts(nil)
	}
	s.want.ProbesOwnBackends = s.mayHaveLocalHostPorts()
	s.vipsWithHostPorts = s.want.VIPs
	s.want.VIPs = s.withoutLocalHostPorts(s.vipsWithHostPorts)
	s.setHostPortRedirects()
	// IPVS still has the backend weights of the last Apply. So also keep the redirects to those host ports of this node
	// that get connections under the old weights.
	s.redirectLocalHostPorts(s.previousVIPs)
}

// probeHostPorts probes for host ports if the ports to probe have changed or the nftables table was read again. The
// table must already have the rules of hostport-probe.nft, which record the results.
func (s *applyStep) probeHostPorts() {
	probes := s.hostPortProbes()
	if s.tableResynced || !slices.Equal(probes, s.hostPorts.probedPorts) {
		s.findHostPorts(probes)
		s.want.VIPs = s.withoutLocalHostPorts(s.vipsWithHostPorts)
	}
}

func (s *applyStep) findHostPorts(probes []model.Frontend) {
	found, err := s.kernel.Table.HostPorts(probes)
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
		return
	}
	s.hostPorts = hostPortProbeResult{probes, found}
}

// setHostPortRedirects puts a redirect into the wanted state for each frontend that collides with a host port, and for
// each frontend that is served by a host port of this node.
func (s *applyStep) setHostPortRedirects() {
	s.want.HostPortRedirects = nil
	if len(s.hostPorts.foundPorts) == 0 {
		return
	}

	pods := map[model.Frontend][]netip.Addr{}
	for _, f := range s.hostPorts.foundPorts {
		pods[withoutAddress(f)] = append(pods[withoutAddress(f)], f.Addr)
	}

	for vip, redirect := range candidateRedirects(s.want) {
		if colliding := pods[withoutAddress(redirect.Frontend)]; len(colliding) > 0 {
			redirect.HostPortPods = nonEndpointPods(vip, colliding)
			s.want.HostPortRedirects = append(s.want.HostPortRedirects, redirect)
		}
	}
	s.redirectLocalHostPorts(s.want.VIPs)
}

// withoutAddress replaces the address of f by the unspecified address of its family, so that frontends can be compared by
// family, protocol and port.
func withoutAddress(f model.Frontend) model.Frontend {
	f.Addr = netip.PrefixFrom(f.Addr, 0).Masked().Addr()
	return f
}

// nonEndpointPods gets the addresses of pods that have a host port, and returns those that are not endpoints of the VIP.
// These pods must not get the VIP's connections. It returns none if this node is a DSR backend of the VIP, because any
// host port may then serve the VIP.
func nonEndpointPods(vip *model.VIP, pods []netip.Addr) []netip.Addr {
	if len(vip.DSRBackends) > 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(pods), func(pod netip.Addr) bool {
		return slices.Contains(vip.Endpoints, pod)
	})
}

// hostPortsChanged repeats the last probes for host ports, and reports whether a host port has appeared or disappeared.
// It returns false without probing if the next probe is not due yet.
func (d *Datapath) hostPortsChanged(last hostPortProbeResult) bool {
	started := time.Now()
	if len(last.probedPorts) == 0 || started.Before(d.nextHostPortProbeAt) {
		return false
	}
	found, err := d.kernel.Table.HostPorts(last.probedPorts)
	d.nextHostPortProbeAt = started.Add(min(probePauseFactor*time.Since(started), longestProbePause))
	return err == nil && !slices.Equal(found, last.foundPorts)
}

// The pause between two rounds of host port probes is probePauseFactor times the duration of a round, which limits
// their CPU cost. It is at most longestProbePause, which must stay far below the timeout of the nftables set with the
// results. Otherwise a host port would be forgotten between two rounds.
const probePauseFactor, longestProbePause = 50, 5 * time.Second

// IPVS delivers a packet for an address of this node straight to a socket, bypassing the DNAT rules of host ports. So
// IPVS cannot reach a backend that is a host port of the same node. If the virtual service has another backend that
// takes connections, the node sends no connections to its own host port, just as it sends none to its own NodePort. If
// there is no other backend, an nftables rule redirects all new connections to the host port before IPVS sees them.
// Neither method needs the address of the pod.

// localHostPortCandidates yields the backends on this node that must be probed because they may be host ports. It yields
// none for fairlead-lb: on its hosts such ports mostly belong to Docker, and IPVS reaches them through the socket of
// docker-proxy.
func (s *applyStep) localHostPortCandidates(vips model.VIPs) iter.Seq2[*model.VIP, model.OwnBackend] {
	return func(yield func(*model.VIP, model.OwnBackend) bool) {
		if s.kernel.Standalone {
			return
		}
		for _, vip := range vips {
			for _, own := range vip.OwnBackends {
				if own.MayBeHostPort && !yield(vip, own) {
					return
				}
			}
		}
	}
}

func (s *applyStep) mayHaveLocalHostPorts() bool {
	for range s.localHostPortCandidates(s.want.VIPs) {
		return true
	}
	return false
}

func hostPortProbeFor(own model.OwnBackend) model.Frontend {
	return model.Frontend{Addr: own.Backend.Addr(), Port: own.Backend.Port(), Proto: own.Proto}
}

// isActiveHostPort reports whether the probes have found a backend on this node to be a host port, and its IPVS weight
// is above 0.
func (s *applyStep) isActiveHostPort(vip *model.VIP, own model.OwnBackend) bool {
	port := withoutAddress(hostPortProbeFor(own))
	if !slices.ContainsFunc(s.hostPorts.foundPorts, func(f model.Frontend) bool { return withoutAddress(f) == port }) {
		return false
	}
	service, _ := vip.VirtualService(own.Frontend)
	return slices.ContainsFunc(service.Backends, func(b model.Backend) bool { return b.Addr == own.Backend && b.Weight > 0 })
}

// withoutLocalHostPorts keeps new connections from the backends that are host ports of this node. IPVS cannot reach such a
// backend. A virtual service changes only if another backend takes its connections.
//
// A host port stays a backend if other nodes forward packets to it by DSR. Otherwise this node would forward those packets
// again, and two nodes would pass them back and forth.
func (s *applyStep) withoutLocalHostPorts(vips model.VIPs) model.VIPs {
	var changed model.VIPs
	for vip, own := range s.localHostPortCandidates(vips) {
		if own.GetsForwarded || !s.isActiveHostPort(vip, own) {
			continue
		}
		if len(changed) == 0 || changed[len(changed)-1].Addr != vip.Addr {
			changed = append(changed, vip.WithVirtualServices(slices.Clone(vip.VirtualServices)))
		}
		avoidOwnBackend(changed[len(changed)-1], own)
	}

	for i, vip := range changed {
		if last := s.previousVIPs.Find(vip.Addr); reflect.DeepEqual(last, vip) {
			// The VIP is the same as in the last Apply. Reuse the previous pointer, because the code for nftables and
			// IPVS compares pointers to skip unchanged VIPs.
			changed[i] = last
		}
	}
	return vips.With(changed...)
}

// avoidOwnBackend keeps the new connections of a port from this node's backend, unless no other backend takes them. It
// modifies the virtual services of vip.
func avoidOwnBackend(vip *model.VIP, own model.OwnBackend) {
	frontends := []model.Frontend{own.Frontend}
	if forSYNs, isDiverted := vip.DivertedDSRService(own.Frontend); isDiverted {
		frontends = []model.Frontend{forSYNs.Frontend, own.Frontend}
	}
	for _, frontend := range frontends {
		i, _ := slices.BinarySearchFunc(vip.VirtualServices, frontend, model.VirtualService.Compare)
		others := withoutBackend(vip.VirtualServices[i], own.Backend)
		if !others.TakesConnections() {
			return
		}
		vip.VirtualServices[i] = others
	}
}

// withoutBackend returns a copy of service that sends no new connections to backend. A TCP backend gets weight 0, so
// that it keeps its slots in the hash table of the mh scheduler. A UDP or SCTP backend is removed, because its flows
// would otherwise stay with it.
func withoutBackend(service model.VirtualService, backend netip.AddrPort) model.VirtualService {
	service.Backends = slices.Clone(service.Backends)
	i := slices.IndexFunc(service.Backends, func(b model.Backend) bool { return b.Addr == backend })
	if service.Proto == model.TCP {
		service.Backends[i].Weight = 0
	} else {
		service.Backends = slices.Delete(service.Backends, i, i+1)
	}
	return service
}

// redirectLocalHostPorts adds a redirect for each host port of this node that is an active IPVS backend in vips,
// because IPVS itself cannot reach it. The nftables maps allow only one redirect per frontend and one node address per
// VIP, so conflicting redirects are skipped.
func (s *applyStep) redirectLocalHostPorts(vips model.VIPs) {
	if len(s.hostPorts.foundPorts) == 0 {
		return
	}
	byVIP := map[netip.Addr][]model.HostPortRedirect{}
	for _, r := range s.want.HostPortRedirects {
		byVIP[r.Addr] = append(byVIP[r.Addr], r)
	}

	for vip, own := range s.localHostPortCandidates(vips) {
		redirect := model.HostPortRedirect{Frontend: own.Frontend, Node: own.Backend.Addr(), NodePort: own.Backend.Port()}
		collides := func(r model.HostPortRedirect) bool { return r.Frontend == redirect.Frontend || r.Node != redirect.Node }
		if s.isActiveHostPort(vip, own) && !slices.ContainsFunc(byVIP[vip.Addr], collides) {
			byVIP[vip.Addr] = append(byVIP[vip.Addr], redirect)
			s.want.HostPortRedirects = append(s.want.HostPortRedirects, redirect)
		}
	}
}
