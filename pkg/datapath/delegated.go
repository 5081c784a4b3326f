package datapath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// The service proxy takes the connections of a delegated frontend. Mostly it translates their destination
// before IPVS could see them. kube-proxy in ipvs mode is different: it gives every node the VIP, and makes an
// IPVS service of its own for the frontend.

// handOverFor is how long the server of a frontend stays after the frontend was delegated. The service proxy
// learns of the change later than the speaker, and IPVS gets the connections that it does not take yet.
const handOverFor = 10 * time.Second

// keepIPVSUntilServiceProxyReady adds the servers of recently delegated frontends to the wanted state.
func (s *step) keepIPVSUntilServiceProxyReady() {
	var kept model.VIPs
	deadlines := map[netip.Addr]time.Time{}
	for old, vip := range s.want.VIPs.Since(s.before) {
		if old == nil || vip == nil || len(vip.ServiceProxyFrontends) == 0 {
			continue
		}
		servers := slices.DeleteFunc(slices.Clone(old.VirtualServices), func(server model.VirtualService) bool {
			// kube-proxy in ipvs mode adopts the server. Backends of Direct and Tunnel no longer have the VIP.
			return !vip.UsesServiceProxy(server.Frontend) || s.isProxyServer(&s.want, server.Frontend) ||
				slices.ContainsFunc(server.Backends, func(b model.Backend) bool { return b.Forwarding != model.Masquerade })
		})
		until, began := s.handingOver[vip.Addr]
		if !began {
			until = time.Now().Add(handOverFor)
		}
		if len(servers) == 0 || !time.Now().Before(until) {
			continue
		}
		both := vip.WithVirtualServices(model.Sorted(append(servers, vip.VirtualServices...), model.CompareVirtualServices))
		both.SNATs = slices.Compact(model.Sorted(slices.Concat(vip.SNATs, old.SNATs), model.SNAT.Compare))
		kept, deadlines[vip.Addr] = append(kept, both), until
		s.reapplyAt(until)
	}
	s.handingOver = deadlines
	if len(kept) > 0 {
		s.want.VIPs = s.want.VIPs.With(kept...)
		s.want.Pods = slices.Compact(model.Sorted(slices.Concat(s.want.Pods, s.table.Pods), netip.Addr.Compare))
	}
}

// noteSwitched notes for Divert which frontends this Apply has left to the service proxy, or taken back.
func (s *step) noteSwitched() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.before) {
		if old == nil || vip == nil {
			continue
		}
		for _, f := range slices.Compact(model.Sorted(slices.Concat(old.ServiceProxyFrontends, vip.ServiceProxyFrontends), model.Frontend.Compare)) {
			_, had := old.VirtualService(f)
			if _, has := vip.VirtualService(f); had != has {
				s.switched = append(s.switched, f)
			}
		}
	}
}

// isProxyServer reports whether the IPVS service of a frontend is kube-proxy's.
func (d *Datapath) isProxyServer(state *model.NodeState, frontend model.Frontend) bool {
	_, found := slices.BinarySearchFunc(state.KubeProxyIPVSFrontends, frontend, model.Frontend.Compare)
	return found && !d.kernel.Isolated
}

// concernsProxy reports whether a change would remove an IPVS service of kube-proxy.
func (s *step) concernsProxy(change serverChange) bool {
	return len(change.want) == 0 && s.isProxyServer(&s.want, change.frontend)
}

// leftovers are frontends that have left model.Shared.KubeProxyIPVSFrontends. kube-proxy never removes IPVS services in its
// excludeCIDRs. If it lags behind the speaker, it even makes them again.
type leftovers struct {
	until map[model.Frontend]time.Time
	next  time.Time // of the next sweep
}

const sweepEvery, sweepFor = 5 * time.Second, time.Minute

// trackStaleKubeProxyServices notes the frontends that this Apply takes from kube-proxy.
func (s *step) trackStaleKubeProxyServices() {
	for was, is := range model.Changes(s.table.KubeProxyIPVSFrontends, s.want.KubeProxyIPVSFrontends, model.Frontend.Compare) {
		if !is.Addr.IsValid() && !s.kernel.Isolated {
			s.leftovers.until[was], s.leftovers.next = time.Now().Add(sweepFor), time.Now()
		}
	}
	if len(s.leftovers.until) > 0 && s.trust[LayerIPVS] != trusted {
		s.reapplyAt(time.Now().Add(sweepEvery))
	}
}

// leftByProxy returns the removals of the leftovers that are due. If the node has an address that is no VIP any
// more, kube-proxy still uses it, perhaps for another load balancer.
func (s *step) leftByProxy() (removals []serverChange) {
	l, now := &s.leftovers, time.Now()
	if !now.Before(l.next) {
		l.next = now.Add(sweepEvery)
		for f, until := range l.until {
			if _, wanted := s.want.VIPs.Find(f.Addr).VirtualService(f); wanted || s.isProxyServer(&s.want, f) || now.After(until) {
				delete(l.until, f)
			} else if s.owned(f.Addr) || s.kernel.Addresses.LinkTo(f.Addr) != "" {
				removals = append(removals, serverChange{frontend: f})
			}
		}
	}
	if len(l.until) > 0 {
		s.reapplyAt(l.next)
	}
	return removals
}

// withoutProxy removes the IPVS services of kube-proxy from a list.
func (d *Datapath) withoutProxy(servers []model.VirtualService, state model.NodeState) []model.VirtualService {
	return slices.DeleteFunc(servers, func(server model.VirtualService) bool { return d.isProxyServer(&state, server.Frontend) })
}

// ensureStrictARP keeps the node from answering ARP requests for the VIPs that kube-proxy has bound, as
// kube-proxy's own setting strictARP does.
func (s *step) ensureStrictARP() {
	if len(s.want.KubeProxyIPVSFrontends) == 0 || s.trust[LayerAddresses] == trusted && len(s.applied.KubeProxyIPVSFrontends) > 0 {
		return
	}
	changed, err := s.kernel.Sysctls.ConfigureDSR()
	s.outcome.Writes += len(changed)
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
		s.Invalidate(LayerAddresses)
	}
}
