package datapath

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// findObsoleteVIPs lists the recorded VIPs that are not wanted any more.
func (s *step) findObsoleteVIPs() {
	s.obsolete = nil
	for old, now := range s.want.VIPs.Since(s.record) {
		if now == nil {
			s.obsolete = append(s.obsolete, old.Addr)
		}
	}
}

// remainingObsoleteVIPs lists the obsolete VIPs that are not removed yet. These VIPs stay in the nftables table,
// because the table records which VIPs Fairlead owns.
func (s *step) remainingObsoleteVIPs() []netip.Addr {
	if !s.synced {
		return s.obsolete
	}
	var out []netip.Addr
	for _, addr := range s.obsolete {
		if s.outcome.Failed[addr] != nil {
			out = append(out, addr)
		}
	}
	return out
}

// dropObsoleteVIPs takes the VIPs out of the table of which nothing else is left.
func (s *step) dropObsoleteVIPs(ctx context.Context) {
	remaining := s.remainingObsoleteVIPs()
	if len(remaining) == len(s.obsolete) {
		return
	}
	if err := s.syncNFTables(ctx, s.tableState(remaining)); err != nil {
		s.errs = append(s.errs, err)
	}
}

// transitionTable returns the table for the time while virtual services change. Obsolete VIPs stay in the
// table until their virtual services are gone. A new port of a bound VIP stays closed until its virtual service
// exists, because the host itself may listen on the port. A port that the last Apply postponed stays
// closed, too. Otherwise each Apply would open and close the port.
func (s *step) transitionTable(have []model.Binding) model.NodeState {
	var changing model.VIPs
	for old, vip := range s.want.VIPs.Since(s.table.VIPs) {
		if vip == nil {
			continue
		}
		// After a restart, earlier speakers have already opened the open ports.
		reachable := s.applied != nil &&
			(model.Binds(have, vip.Addr) || s.waiting[vip.Addr] || s.hasRoutedVIP(vip.Addr))
		var services []model.VirtualService
		proxied := slices.Clone(vip.ServiceProxyFrontends)
		for _, service := range vip.VirtualServices {
			was, exists := old.VirtualService(service.Frontend)
			if service.Mark != 0 && len(s.table.VIPs) > 0 && !was.TakesConnections() {
				service.Backends = nil // until it has backends, IPVS finds the virtual service by address
			}
			// The last holder sends packets to a DSR backend, and IPVS would refuse them until the virtual service is complete.
			getsPackets := reachable || old.IsDSRBackend(service.Frontend)
			if exists || !getsPackets || service.Mark != 0 {
				services = append(services, service)
			} else if old.UsesServiceProxy(service.Frontend) { // the service proxy serves meanwhile
				proxied = append(proxied, service.Frontend)
			}
		}
		vip = vip.WithVirtualServices(services)
		if old != nil { // until the terminating pods have lost their weight
			both := slices.Concat(vip.DivertedSYNs, old.DivertedSYNs)
			vip.DivertedSYNs = slices.Compact(model.Sorted(both, model.Frontend.Compare))
		}
		vip.ServiceProxyFrontends = model.Sorted(proxied, model.Frontend.Compare)
		vip.InternalServiceProxyFrontends = slices.DeleteFunc(slices.Clone(vip.InternalServiceProxyFrontends), func(f model.Frontend) bool {
			_, served := vip.VirtualService(f)
			return !served
		})
		changing = append(changing, vip)
	}
	state := s.tableState(s.obsolete)
	state.VIPs = state.VIPs.With(changing...)
	return state
}

// tableState returns the table for the wanted state and the obsolete VIPs.
func (s *step) tableState(leaving []netip.Addr) model.NodeState {
	return model.NodeState{VIPs: s.want.VIPs.With(model.Closed(leaving...)...), Shared: s.want.Shared}
}

// syncNFTables changes the nftables table to a state and updates the record of VIPs.
func (s *step) syncNFTables(ctx context.Context, state model.NodeState) error {
	same := nftables.Equal(s.table, state) && s.sameForIsolatedHost(state)
	changedByOthers := same && s.cache[LayerNFTables] == cacheStale
	if s.cache[LayerNFTables] == cacheValid {
		if same {
			s.rememberTable(state)
			return nil
		}
		if err := s.kernel.Table.Apply(ctx, s.table, state); err == nil {
			s.outcome.Writes++
			s.rememberTable(state)
			return nil
		}
		changedByOthers = true // another program changed the table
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
	s.cache[LayerNFTables] = cacheValid
	s.tableRead = true
	s.rememberTable(state)
	return nil
}

// sameForIsolatedHost reports whether the host of an isolated datapath needs no change for a state that has the same
// inner table: see bothTables.
func (s *step) sameForIsolatedHost(state model.NodeState) bool {
	return slices.Equal(s.table.KubeProxyIPVSFrontends, state.KubeProxyIPVSFrontends) &&
		(!s.kernel.Isolated || slices.Equal(s.table.VIPs.AwaitingServiceProxy(), state.VIPs.AwaitingServiceProxy()))
}

func (s *step) rememberTable(state model.NodeState) {
	for _, vip := range state.VIPs.Since(s.table.VIPs) {
		if vip != nil {
			s.marks.add(vip.VirtualServices)
		}
	}
	s.table = state
	s.record = state.VIPs
	if s.record == nil {
		s.record = model.VIPs{} // the record is known to be empty
	}
}

// readRecordAndApplySysctls reads the nftables table, which records the VIPs and marks that Fairlead owns.
// The function also sets the sysctls. All other layers depend on the sysctls.
func (s *step) readRecordAndApplySysctls(ctx context.Context) error {
	// After the first read the last written record counts, even if another program deleted the
	// table.
	if s.record == nil {
		owned, err := s.kernel.Table.Owned(ctx)
		if err != nil {
			return fmt.Errorf("read which VIPs are ours: %w", err)
		}
		used, err := s.kernel.Table.Marks()
		if err != nil {
			return fmt.Errorf("read which marks are ours: %w", err)
		}
		s.record = model.Closed(owned...)
		s.marks = marksOf(used...)
	}
	changed, err := s.applySysctls()
	s.outcome.Writes += len(changed)
	s.reportSysctlRepairs(changed)
	return err
}

// owned reports whether Fairlead may change an address or its virtual services. An obsolete virtual service with
// one of Fairlead's firewall marks has the unspecified address.
func (s *step) owned(addr netip.Addr) bool {
	return addr.IsUnspecified() || s.record.Find(addr) != nil || s.want.VIPs.Find(addr) != nil
}
