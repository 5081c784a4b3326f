package datapath

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// findObsoleteVIPs sets s.obsoleteVIPs to the VIPs that the nftables table lists but that are no longer wanted.
func (s *applyStep) findObsoleteVIPs() {
	s.obsoleteVIPs = nil
	for old, now := range s.want.VIPs.Since(s.ownedVIPs) {
		if now == nil {
			s.obsoleteVIPs = append(s.obsoleteVIPs, old.Addr)
		}
	}
}

// remainingObsoleteVIPs lists the obsolete VIPs whose addresses or IPVS services may still exist. These VIPs must stay
// in the nftables table, because the table records which VIPs Fairlead owns.
func (s *applyStep) remainingObsoleteVIPs() []netip.Addr {
	if !s.holdersKnown {
		return s.obsoleteVIPs
	}
	var out []netip.Addr
	for _, addr := range s.obsoleteVIPs {
		if s.outcome.Failed[addr] != nil {
			out = append(out, addr)
		}
	}
	return out
}

// dropObsoleteVIPs removes obsolete VIPs from the nftables table once their addresses and IPVS services are gone.
func (s *applyStep) dropObsoleteVIPs(ctx context.Context) {
	remaining := s.remainingObsoleteVIPs()
	if len(remaining) == len(s.obsoleteVIPs) {
		return
	}
	if err := s.syncNFTables(ctx, s.wantedTable(remaining)); err != nil {
		s.errs = append(s.errs, err)
	}
}

// tableDuringIPVSSync returns the content that the nftables table has while this Apply changes IPVS. Obsolete VIPs stay in
// the table until their virtual services are gone. A new port of a bound VIP stays closed until its virtual service
// exists, because the host itself may listen on the port. A port also stays closed if the last Apply ran out of time
// before it could add the port's virtual service. Otherwise each Apply would open the port and close it again.
func (s *applyStep) tableDuringIPVSSync(have []model.Binding) model.NodeState {
	var changing model.VIPs
	for old, vip := range s.want.VIPs.Since(s.tableContent.VIPs) {
		if vip == nil {
			continue
		}

		// A new port is kept closed only if clients can reach the VIP. In the first Apply after a restart (s.appliedState is
		// nil), all ports are left open, because the previous speaker has already opened them.
		reachable := s.appliedState != nil && s.clientsMayReach(vip.Addr, have)

		var services []model.VirtualService
		proxied := slices.Clone(vip.ServiceProxyFrontends)
		for _, service := range vip.VirtualServices {
			was, exists := old.VirtualService(service.Frontend)

			// Clients outside the cluster must not be masqueraded while their virtual service gets its first backends.
			keepsClientIP := exists && service.Mark.IsOutside() && !vip.IsLocalPort(service.Frontend)
			isMarkedAndEmpty := service.Mark != 0 && !was.TakesConnections()
			if isMarkedAndEmpty && len(s.tableContent.VIPs) > 0 && !keepsClientIP {
				// This virtual service is selected by a firewall mark, and has no backends in the kernel yet. Leave its
				// backends out, so that nftables does not mark packets for it. IPVS meanwhile handles the packets with
				// the virtual service that has the VIP's address.
				service.Backends = nil
			}

			// If this node was a DSR backend, the previous holder still sends it packets although the VIP is not bound
			// here. Keep the new port closed in that case too, because IPVS would reject these packets until the
			// virtual service is complete.
			getsPackets := reachable || old.IsDSRBackend(service.Frontend)
			if exists || !getsPackets || service.Mark != 0 {
				services = append(services, service)
			} else if old.UsesServiceProxy(service.Frontend) { // the service proxy keeps the port until IPVS is ready
				proxied = append(proxied, service.Frontend)
			}
		}

		vip = vip.WithVirtualServices(services)
		if old != nil {
			vip.AwaitingPod = slices.Concat(vip.AwaitingPod, portsChangingTrafficPolicy(vip, old), portsChangingTrafficPolicy(old, vip))
			keepUntilIPVSChanges(vip, old)
		}
		vip.ServiceProxyFrontends = model.Sorted(proxied, model.Frontend.Compare)
		vip.InternalServiceProxyFrontends = slices.DeleteFunc(slices.Clone(vip.InternalServiceProxyFrontends), func(f model.Frontend) bool {
			_, served := vip.VirtualService(f)
			return !served
		})
		changing = append(changing, vip)
	}

	state := s.wantedTable(s.obsoleteVIPs)
	state.VIPs = state.VIPs.With(changing...)
	if slices.ContainsFunc(changing, func(vip *model.VIP) bool { return len(vip.AwaitingPod) > 0 }) {
		state.Uplinks = model.Distinct(state.Uplinks, s.tableContent.Uplinks)
	}
	return state
}

// clientsMayReach reports whether a VIP is bound or routed to this node, or waits for its IPVS services to be complete.
func (s *applyStep) clientsMayReach(vip netip.Addr, have []model.Binding) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return model.Binds(have, vip) || s.incompleteVIPs[vip] || s.hasRoutedVIP(vip)
}

// wantedTable returns the content of the nftables table for the wanted state, and adds the VIPs in the list leaving,
// with all their ports closed.
func (s *applyStep) wantedTable(leaving []netip.Addr) model.NodeState {
	return model.NodeState{VIPs: s.want.VIPs.With(model.Closed(leaving...)...), Shared: s.want.Shared}
}

// syncNFTables changes the nftables table to a state and updates the record of VIPs.
func (s *applyStep) syncNFTables(ctx context.Context, state model.NodeState) error {
	same := nftables.Equal(s.tableContent, state) && s.proxyStateUnchanged(state)
	changedByOthers := same && s.cacheValidity[LayerNFTables] == cacheStale

	if s.cacheValidity[LayerNFTables] == cacheValid {
		if same {
			s.cacheTableContent(state)
			return nil
		}
		if err := s.kernel.Table.Apply(ctx, s.tableContent, state); err == nil {
			s.outcome.Writes++
			s.cacheTableContent(state)
			return nil
		}
		changedByOthers = true // the incremental update failed, so assume that another program changed the table
	}

	changed, err := s.kernel.Table.Sync(ctx, state)
	if err != nil {
		return fmt.Errorf("program nftables: %w", err)
	}
	if changed {
		s.outcome.Writes++
	}
	if changed && changedByOthers {
		s.reportTableRepair()
	}

	s.cacheValidity[LayerNFTables] = cacheValid
	s.tableResynced = true
	s.cacheTableContent(state)
	return nil
}

// proxyStateUnchanged reports whether an isolated datapath needs the same setup in the host's network namespace for
// state as for the current table. The function nftables.Equal does not cover this, because it compares only the content
// of the table in the datapath's namespace.
func (s *applyStep) proxyStateUnchanged(state model.NodeState) bool {
	return slices.Equal(s.tableContent.KubeProxyIPVSFrontends, state.KubeProxyIPVSFrontends) &&
		(!s.kernel.Isolated || slices.Equal(s.tableContent.VIPs.AwaitingServiceProxy(), state.VIPs.AwaitingServiceProxy()))
}

func (s *applyStep) cacheTableContent(state model.NodeState) {
	for _, vip := range state.VIPs.Since(s.tableContent.VIPs) {
		if vip != nil {
			s.ownedMarks.addFromServices(vip.VirtualServices)
		}
	}
	s.tableContent = state
	s.ownedVIPs = state.VIPs
	if s.ownedVIPs == nil {
		s.ownedVIPs = model.VIPs{} // a nil record would mean that the table has not been read
	}
}

// readOwnedAndSetSysctls reads which VIPs and firewall marks Fairlead owns from the nftables table, unless they are
// known already. It then sets the sysctls, on which all other layers depend.
func (s *applyStep) readOwnedAndSetSysctls(ctx context.Context) error {
	// Read the table only once. After that, the copy in memory is authoritative, so the VIPs stay known even if another
	// program deletes the table.
	if s.ownedVIPs == nil {
		owned, err := s.kernel.Table.Owned(ctx)
		if err != nil {
			return fmt.Errorf("read which VIPs are ours: %w", err)
		}
		used, err := s.kernel.Table.Marks()
		if err != nil {
			return fmt.Errorf("read which marks are ours: %w", err)
		}
		pods, err := s.kernel.Table.EgressPods()
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot read which pods had egress, so their UDP flows may keep a VIP that has moved as source IP")
		}

		s.inheritEgress(pods)
		s.ownedVIPs = model.Closed(owned...)
		s.ownedMarks = newMarkSet(used...)
	}

	changed, err := s.applySysctls()
	s.outcome.Writes += len(changed)
	s.reportSysctlRepairs(changed)
	return err
}

// ownsAddress reports whether Fairlead may change an address or its virtual services. The unspecified address counts as
// owned, because an obsolete virtual service with one of Fairlead's firewall marks is listed with that address.
func (s *applyStep) ownsAddress(addr netip.Addr) bool {
	return addr.IsUnspecified() || s.ownedVIPs.Find(addr) != nil || s.want.VIPs.Find(addr) != nil
}
