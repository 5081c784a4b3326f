package datapath

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// applyStep is the state of one Apply. Its method run defines the order of all kernel changes.
type applyStep struct {
	*Datapath
	want           model.NodeState
	holdersKnown   bool // true once it is known which node holds each VIP; until then no bound VIP is removed
	outcome        Outcome
	obsoleteVIPs   []netip.Addr            // VIPs in the nftables table that are no longer wanted
	cacheValidity  map[Layer]cacheValidity // validity of each layer before this Apply
	errs           []error
	rejectionCount int     // how many of vipErrs say that the kernel rejected a VIP
	vipErrs        []error // errors that do not invalidate all caches, such as those of single VIPs

	previousVIPs    model.VIPs                   // the VIPs in the nftables table before this Apply
	requestedState  model.NodeState              // the argument of Apply
	previousBackoff map[netip.Addr]time.Duration // the previous backoff of each rejected VIP that this Apply retries

	routedKnown       bool         // true if routedVIPs has what is on the dummy device, so that this Apply may change the device
	tableResynced     bool         // true if this Apply has read the whole nftables table and made it match the plan
	bindingsUnchanged bool         // true if exactly the wanted VIPs are already bound and announced
	vipsWithHostPorts model.VIPs   // want.VIPs before withoutLocalHostPorts was applied
	postponedVIPs     []netip.Addr // VIPs with IPVS changes that are left to the next Apply
	flushingVIPs      []netip.Addr // released VIPs whose backends this Apply removes to flush connections
}

// run changes the kernel in an order that keeps traffic flowing: a VIP's address is removed before its nftables rules
// and virtual services, and is added after them. If nftables rejects a VIP, or the rules that make NetworkPolicies
// apply (the policy loop), run starts over without the rejected part.
func (s *applyStep) run(ctx context.Context) error {
	s.want = s.requestedState
	s.limitToRequiredFeatures()
	s.amendPlan()
	bound, err := s.readKernelState(ctx)
	if err != nil {
		return err
	}

	// 1. Prepare the node. DSR addresses are added before any VIP is unbound, so that a holder that becomes a DSR
	// backend has the VIP at all times.
	s.guardForwarding()
	s.ensureStrictARP()
	s.trackStaleKubeProxyServices()
	s.ensurePolicyLoop(ctx)
	s.restrictTunnelDevices()
	s.addDSRAddresses()
	s.ensureRelaySysctl()
	s.readConntrackSettings()
	s.omitRejectedHandoverRules()
	s.syncHandovers()

	// 2. Take down the VIPs that leave this node.
	s.keepBeforeUnbinding(ctx, bound)
	s.removeUnwantedRoutedVIPs()
	s.unbindUnwantedVIPs(bound)
	s.trackReleasedVIPs(bound)
	s.findObsoleteVIPs()

	// 3. Write the nftables rules that IPVS needs. New ports of reachable VIPs stay closed.
	s.addNotrackFrontends()
	s.addKnownHostPortRedirects()
	if err := s.syncNFTables(ctx, s.tableDuringIPVSSync(bound)); err != nil {
		if s.disableRejectedPolicyLoop(ctx) || s.disableRejectedHandoverRules(ctx) || s.findVIPsRejectedByNFTables(ctx) {
			return s.run(ctx)
		}
		s.reportAlreadyBound(bound)
		return errors.Join(append(s.errs, err)...)
	}
	s.addPolicyLoopAddress()

	// 4. Change IPVS, as far as the time budget allows.
	s.probeHostPorts()
	s.syncIPVS(bound)
	s.sortBackends(bound)
	s.scheduleBackendRestore()

	// 5. Write the final nftables rules: open the new ports.
	s.keepRulesOfOldBackends()
	s.setHostPortRedirects()
	if err := s.syncNFTables(ctx, s.wantedTable(s.obsoleteVIPs)); err != nil {
		if s.findVIPsRejectedByNFTables(ctx) {
			return s.run(ctx)
		}
		s.errs = append(s.errs, err)
	}
	s.queueSwitchedUDPFlush()
	s.queueDeadBackendFlush()
	s.queueDSRDrainFlush()
	s.queueEgressFlush()
	s.queuePolicyLoopFlush()

	// 6. Bring up the VIPs: with gratuitous ARP or NDP on the LAN, or on the dummy device for BGP.
	s.syncRoutesToHolders()
	s.syncGatewayRoutes()
	s.chooseAddressForms()
	s.bindAndAnnounceVIPs(bound)
	s.addRoutedVIPs()
	s.syncDSRAddresses()
	s.applyAddressForms()
	s.bringUpTunnelDevices()
	s.syncTunnelDecap()
	s.syncNextHops()

	// 7. Remove the obsolete VIPs from the nftables table. This comes last, because the table must keep their ports
	// closed while an address or a route still makes them local.
	s.dropObsoleteVIPs(ctx)
	return errors.Join(s.errs...)
}

// readKernelState returns the VIPs that are bound now. If the cache of the sysctls is not valid, it first reads which
// VIPs are Fairlead's, and sets the sysctls.
func (s *applyStep) readKernelState(ctx context.Context) ([]model.Binding, error) {
	// Report the last known VIPs as bound in case this Apply fails before it has read the addresses. The speaker
	// releases a VIP's holder Lease once the VIP is reported as unbound, and must not do so while the VIP is still on
	// the node.
	s.outcome.Bound = s.currentBoundVIPs()
	if s.cacheValidity[LayerSysctls] != cacheValid {
		if err := s.readOwnedAndSetSysctls(ctx); err != nil {
			return nil, err
		}
	}
	return s.readBoundVIPs()
}

// requestReapplyAt asks for the next Apply at this time or earlier.
func (s *applyStep) requestReapplyAt(at time.Time) {
	in := max(time.Until(at), time.Millisecond)
	if s.outcome.ReapplyAfter == 0 || in < s.outcome.ReapplyAfter {
		s.outcome.ReapplyAfter = in
	}
}

// Apply does not always program the plan exactly as it is given. These amendments modify its VIPs, in this order:
//
//  1. An old holder that finishes its connections leaves out the backends that it can no longer reach. The speaker makes
//     this amendment before it calls Apply (handover.Tracker.WithoutUnreachableBackends).
//  2. A removed backend stays in IPVS with weight 0 until its clients have been listed, so that they can be told that
//     their connections have ended. The speaker makes this amendment, too (tickle.Tickler.KeepUntilListed).
//  3. A VIP that the kernel rejected keeps its current kernel state: excludeRejectedVIPs.
//  4. IPVS keeps serving a frontend until the service proxy is ready for it: keepIPVSUntilServiceProxyReady.
//  5. The backends of a released VIP are removed briefly, so that IPVS forgets their connections: removeBackendsToFlush.
//  6. Backends that are host ports of this node are left out, because IPVS cannot reach them: withoutLocalHostPorts.
//  7. IPVS changes that exceed the time budget wait for the next Apply: postponeChanges.
//  8. Some nftables rules stay while IPVS has the old backends: keepRulesOfOldBackends.
//
// Amendments 6 to 8 depend on what the running Apply finds out, so applyStep.run makes them later than the others. All
// other changes to applyStep.want only add facts that were read from the kernel, and do not modify the VIPs.

// planAmendment returns a modified copy of the wanted state, and the time at which Apply must run again even if the plan is
// unchanged. The time is zero if no further Apply is needed.
type planAmendment func(model.NodeState) (model.NodeState, time.Time)

// amendPlan makes those amendments to the wanted state that can be decided before this Apply writes to the kernel.
func (s *applyStep) amendPlan() {
	s.applyAmendment(s.excludeRejectedVIPs)
	s.applyAmendment(s.keepIPVSUntilServiceProxyReady)
	s.applyAmendment(s.removeBackendsToFlush)
}

func (s *applyStep) applyAmendment(change planAmendment) {
	var again time.Time
	s.want, again = change(s.want)
	if !again.IsZero() {
		s.requestReapplyAt(again)
	}
}

// earlierTime returns the earlier of two times. If first is zero, it counts as unset, and earlier returns other.
func earlierTime(first, other time.Time) time.Time {
	if first.IsZero() || other.Before(first) {
		return other
	}
	return first
}
