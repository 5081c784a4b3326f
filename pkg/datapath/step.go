package datapath

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// step is the state of one Apply.
type step struct {
	*Datapath
	want     model.NodeState
	settled  bool
	outcome  Outcome
	obsolete []netip.Addr    // recorded VIPs that are not wanted any more
	trust    map[Layer]trust // of the layers before this Apply
	errs     []error
	vipErrs  []error // errors that concern single VIPs

	before    model.VIPs                   // of the table, before this Apply
	requested model.NodeState              // the argument of Apply
	lastWait  map[netip.Addr]time.Duration // last wait of each refused VIP that is tried again now

	tableRead         bool         // the table was in doubt, and is now as wanted
	bindingsUnchanged bool         // exactly the wanted VIPs are bound and announced
	emptied           []netip.Addr // VIPs that lose backends in this Apply: see releases
}

func (s *step) run(ctx context.Context) error {
	s.want = s.requested
	s.excludeRefused()
	// Until the addresses are read, the last known VIPs count as bound: the speaker may release a
	// holder Lease only after the VIP is unbound.
	s.outcome.Bound = s.lastBound()
	if s.trust[LayerSysctls] != trusted {
		if err := s.readRecord(ctx); err != nil {
			return err
		}
	}
	have, err := s.readBound()
	if err != nil {
		return err
	}
	s.ensureStrictARP()
	s.keepIPVSUntilServiceProxyReady()
	s.trackStaleKubeProxyServices()
	s.ensurePolicyLoop(ctx)
	s.guardTunnels()
	s.addDSRAddresses()
	s.prepareRelay()
	s.dropRouted()
	s.withdraw(have)
	s.updateReleases(have)
	s.findObsolete()
	s.skipConntrack()
	s.recallHostPorts()
	if err := s.applyTable(ctx, s.transitionTable(have)); err != nil {
		if s.refuseLoop(ctx) || s.refuseElements(ctx) {
			return s.run(ctx)
		}
		s.keepBound(have)
		return errors.Join(append(s.errs, err)...)
	}
	s.applyServers(have)
	s.scheduleForgetting()
	s.probeHostPorts()
	if err := s.applyTable(ctx, s.tableState(s.remaining())); err != nil {
		if s.refuseElements(ctx) {
			return s.run(ctx)
		}
		s.errs = append(s.errs, err)
	}
	s.noteSwitched()
	s.noteDeadBackends()
	s.syncRoutesToHolders()
	s.bind(have)
	s.addRouted()
	s.syncDSRAddresses()
	s.syncTunnelDecap()
	return errors.Join(s.errs...)
}

// readBound lists the bound VIPs. Listing thousands of VIPs takes long. So readBound returns the
// remembered list if the wanted VIPs did not change, all were bound, and nothing raised a doubt.
// Refresh and the watch on interfaces report missing VIPs.
func (s *step) readBound() ([]model.Binding, error) {
	s.mu.Lock()
	bound := s.bound
	s.mu.Unlock()
	s.bindingsUnchanged = s.settled && s.trust[LayerAddresses] == trusted &&
		slices.Equal(s.want.Bindings, s.applied.Bindings) &&
		len(bound) == len(s.want.Bindings)
	if s.bindingsUnchanged {
		return bound, nil
	}
	have, err := s.kernel.Addresses.Bound()
	if err != nil {
		s.Invalidate(LayerAddresses)
	}
	return have, err
}

// readRecord reads the record of Fairlead's VIPs. It also sets the sysctls, because all other
// layers need the sysctls.
func (s *step) readRecord(ctx context.Context) error {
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
		s.record, s.marks = model.Closed(owned...), marksOf(used...)
	}
	changed, err := s.applySysctls()
	s.outcome.Writes += len(changed)
	s.repairedSysctls(changed)
	return err
}

// owned reports whether Fairlead may change an address or the servers of an address. The address of
// an obsolete server with our mark is unspecified.
func (s *step) owned(addr netip.Addr) bool {
	return addr.IsUnspecified() || s.record.Find(addr) != nil || s.want.VIPs.Find(addr) != nil
}

// withdraw stops the announcements of unwanted VIPs, and then unbinds the VIPs.
func (s *step) withdraw(have []model.Binding) {
	if s.bindingsUnchanged {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	staying := intersect(s.want.Bindings, have)
	s.kernel.Announcer.Set(staying)
	if !s.settled {
		return
	}
	s.bound = staying
	_, unbind := netif.Diff(s.want.Bindings, have, s.owned)
	failed := s.kernel.Addresses.Unbind(unbind)
	for addr, err := range failed {
		s.vipErrs = append(s.vipErrs, err)
		s.Invalidate(LayerAddresses)
		s.outcome.Failed[addr] = err
	}
	s.outcome.Writes += len(unbind) - len(failed)
	s.kernel.Announcer.Ask(
		slices.DeleteFunc(unbind, func(b model.Binding) bool { return failed[b.Addr] != nil }),
	)
}

// syncRoutesToHolders sets the routes to the holders of VIPs outside the node's networks. A failure concerns no VIP.
func (s *step) syncRoutesToHolders() {
	if !s.settled || s.trust[LayerAddresses] == trusted && slices.Equal(s.passed, s.want.RoutesToHolders) {
		return
	}
	changed, err := s.kernel.Addresses.SyncRoutesToHolders(s.want.RoutesToHolders)
	s.passed = s.want.RoutesToHolders
	s.outcome.Writes += changed
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}

// intersect lists the wanted bindings that exist.
func intersect(want, have []model.Binding) []model.Binding {
	there := model.SetOf(have)
	var out []model.Binding
	for _, binding := range want {
		if there[binding] {
			out = append(out, binding)
		}
	}
	return out
}
