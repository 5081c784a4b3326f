package datapath

import (
	"iter"
	"net/netip"
	"reflect"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// IPVS hands a packet for an address of this node straight to a socket, past the DNAT of host ports. So a node leaves
// its own host port out while another backend takes connections, as it does with its own NodePort. If the host port
// must serve, a redirect leads all new connections there, before IPVS. Neither needs the address of the pod.

// possibleOwnHostPorts returns the backends of this node at which it looks for host ports. fairlead-lb looks for none: on
// its hosts they are mostly ports of Docker, which IPVS reaches through the socket of docker-proxy.
func (s *step) possibleOwnHostPorts(vips model.VIPs) iter.Seq2[*model.VIP, model.OwnBackend] {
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

func (s *step) mayHaveOwnHostPorts() bool {
	for range s.possibleOwnHostPorts(s.want.VIPs) {
		return true
	}
	return false
}

func probeOf(own model.OwnBackend) model.Frontend {
	return model.Frontend{Addr: own.Backend.Addr(), Port: own.Backend.Port(), Proto: own.Proto}
}

// isActiveHostPort reports whether a backend is a host port, and gets new connections.
func (s *step) isActiveHostPort(vip *model.VIP, own model.OwnBackend) bool {
	port := portOf(probeOf(own))
	if !slices.ContainsFunc(s.hostPorts.found, func(f model.Frontend) bool { return portOf(f) == port }) {
		return false
	}
	service, _ := vip.VirtualService(own.Frontend)
	return slices.ContainsFunc(service.Backends, func(b model.Backend) bool { return b.Addr == own.Backend && b.Weight > 0 })
}

// withoutOwnHostPorts returns VIPs in which other backends take the connections of this node's host ports. A backend
// that gets forwarded packets stays, because two nodes would pass these packets back and forth.
func (s *step) withoutOwnHostPorts(vips model.VIPs) model.VIPs {
	var changed model.VIPs
	for vip, own := range s.possibleOwnHostPorts(vips) {
		if own.GetsForwarded || !s.isActiveHostPort(vip, own) {
			continue
		}
		if len(changed) == 0 || changed[len(changed)-1].Addr != vip.Addr {
			changed = append(changed, vip.WithVirtualServices(slices.Clone(vip.VirtualServices)))
		}
		services := changed[len(changed)-1].VirtualServices
		i, _ := slices.BinarySearchFunc(services, own.Frontend, model.VirtualService.Compare)
		if others := withoutBackend(services[i], own.Backend); others.TakesConnections() {
			services[i] = others
		}
	}
	for i, vip := range changed {
		if last := s.before.Find(vip.Addr); reflect.DeepEqual(last, vip) {
			changed[i] = last // each layer skips an unchanged pointer
		}
	}
	return vips.With(changed...)
}

// withoutBackend gives a TCP backend weight 0, which keeps its slots in the table of mh. Other flows leave a backend only
// if it is removed.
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

// redirectToOwnHostPorts adds a redirect for each host port of this node to which the IPVS services of some VIPs would
// send connections. The table has room for one redirect of a frontend, and for one address of the node with each VIP.
func (s *step) redirectToOwnHostPorts(vips model.VIPs) {
	if len(s.hostPorts.found) == 0 {
		return
	}
	byVIP := map[netip.Addr][]model.HostPortRedirect{}
	for _, r := range s.want.HostPortRedirects {
		byVIP[r.Addr] = append(byVIP[r.Addr], r)
	}
	for vip, own := range s.possibleOwnHostPorts(vips) {
		redirect := model.HostPortRedirect{Frontend: own.Frontend, Node: own.Backend.Addr(), NodePort: own.Backend.Port()}
		collides := func(r model.HostPortRedirect) bool { return r.Frontend == redirect.Frontend || r.Node != redirect.Node }
		if s.isActiveHostPort(vip, own) && !slices.ContainsFunc(byVIP[vip.Addr], collides) {
			byVIP[vip.Addr] = append(byVIP[vip.Addr], redirect)
			s.want.HostPortRedirects = append(s.want.HostPortRedirects, redirect)
		}
	}
}
