package datapath

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// After a node has released a VIP, its IPVS remembers the VIP's connections for minutes: two after the end of a TCP
// connection, five after a datagram. IPVS matches packets to connections by addresses and ports alone. The new holder
// connects to backends from its own address, and may pick a source port that it or one of its pods used earlier as a
// client of the old holder. If the backend runs on the old holder, IPVS there would match the backend's reply to the
// remembered connection, and the reply would be lost. Three measures prevent that:
//   - Once another node serves the VIP, the old holder briefly removes the backends to which it masquerades. The kernel
//     then ends their connections (net.ipv4.vs.expire_nodest_conn in Documentation/networking/ipvs-sysctl.rst), which
//     would break anyway, because the new holder has another address. Backends that see the VIP as the source stay, and
//     their connections continue. The old holder waits for another node to serve the VIP because the VIP may return.
//   - Until the old holder has removed these backends, which it cannot do while no speaker runs there, the new holder
//     avoids the source ports of its earlier connections to the old holder (the nftables sets sentfrom and heldports in
//     nftables/rules/base.nft). It does not change other source ports, because random ports would collide with
//     connections in TIME-WAIT at the backend.
//   - The new holder deletes the conntrack entries of its own connections to the old holder, because NAT rules apply
//     only to the first packet of a connection (FlushLocalConnections).

const (
	// FlushAfter is how long a node waits after releasing a VIP before it flushes the VIP's IPVS connections. If it is
	// too short, late replies of backends are lost. If it is too long, the old connections can capture replies that are
	// meant for the new holder.
	FlushAfter = 500 * time.Millisecond
	// flushDuration is how long the backends of a released VIP stay removed from IPVS. It must give the kernel time to
	// expire their connections, which happens one timer tick later, in a work queue. If it is too long, the node stays
	// without these backends for no reason.
	flushDuration = time.Second
	// flushBatchSize is how many VIPs one Apply checks for leftover IPVS connections after the speaker has started. The
	// check covers the VIPs that the previous speaker recorded and that this node does not hold. Each further group of
	// VIPs is checked FlushAfter later. There may be ten thousand VIPs, and querying IPVS for all of them at once would
	// delay a takeover.
	flushBatchSize = 256
)

// releaseTracker records the held VIPs and the recently released VIPs.
type releaseTracker struct {
	heldVIPs           map[netip.Addr]bool          // the VIPs that this node holds or announces by BGP; nil until the first Apply
	pendingFlushes     map[netip.Addr]flushSchedule // the released VIPs whose IPVS connections are not flushed yet
	startupFlushQueued bool                         // true once queueStartupFlushes has added the previous speaker's VIPs to pendingFlushes
}

// flushSchedule says when the backends of a released VIP are removed from IPVS, and when they are added again. The
// removal makes the kernel forget their connections.
type flushSchedule struct {
	removeAt  time.Time // when to remove the backends
	restoreAt time.Time // when to restore the backends; zero: they are not removed yet
}

// trackReleasedVIPs updates heldVIPs and pendingFlushes with the VIPs that this node has acquired or released.
func (s *applyStep) trackReleasedVIPs(have []model.Binding) {
	if s.heldVIPs == nil {
		s.heldVIPs = map[netip.Addr]bool{}
		s.pendingFlushes = map[netip.Addr]flushSchedule{}
		for _, binding := range have {
			s.heldVIPs[binding.Addr] = true
		}
	}
	if !s.bindingsUnchanged || !slices.Equal(s.want.Routed, s.appliedState.Routed) {
		s.trackHeldVIPs(time.Now())
	}
}

// trackHeldVIPs adds the wanted VIPs to holding, and schedules a flush for each held VIP that is no longer wanted.
func (s *applyStep) trackHeldVIPs(now time.Time) {
	wanted := make(map[netip.Addr]bool, len(s.want.Bindings))
	for _, binding := range s.want.Bindings {
		wanted[binding.Addr] = true
		s.heldVIPs[binding.Addr] = true
		delete(s.pendingFlushes, binding.Addr)
	}
	for _, vip := range s.want.Routed {
		wanted[vip] = true
		s.heldVIPs[vip] = true
		delete(s.pendingFlushes, vip)
	}

	if !s.holdersKnown {
		return
	}
	for addr := range s.heldVIPs {
		if !wanted[addr] {
			delete(s.heldVIPs, addr)
			s.pendingFlushes[addr] = flushSchedule{removeAt: now.Add(FlushAfter)}
		}
	}

	if !s.startupFlushQueued {
		s.startupFlushQueued = true
		s.queueStartupFlushes(now)
	}
}

// flushSoon schedules a flush for a VIP whose connections this node has finished, unless the VIP is on this node.
func (s *applyStep) flushSoon(vip netip.Addr) {
	if s.pendingFlushes != nil && !s.heldVIPs[vip] {
		s.pendingFlushes[vip] = flushSchedule{removeAt: time.Now()}
	}
}

// queueStartupFlushes schedules a flush for each VIP in the nftables table that this node does not hold, because the
// node may have lost the VIP while no speaker ran. The flush is skipped later if IPVS has no connections for the VIP.
func (s *applyStep) queueStartupFlushes(now time.Time) {
	for i, addr := range s.ownedVIPs.Addrs() {
		if _, leaves := s.pendingFlushes[addr]; !leaves && !s.heldVIPs[addr] {
			s.pendingFlushes[addr] = flushSchedule{
				removeAt: now.Add(time.Duration(1+i/flushBatchSize) * FlushAfter),
			}
		}
	}
}

// removeBackendsToFlush removes the backends of released VIPs from the wanted state, so that the kernel expires their
// connections. The returned time, which would request another Apply, is always zero. The backends must stay removed for
// flushDuration after IPVS has actually been changed, so scheduleBackendRestore requests that Apply later.
func (s *applyStep) removeBackendsToFlush(state model.NodeState) (model.NodeState, time.Time) {
	now := time.Now()
	var flushing model.VIPs
	for addr, flush := range s.pendingFlushes {
		hasReturned := model.Binds(state.Bindings, addr) || model.Has(state.Routed, addr)
		switch vip := state.VIPs.Find(addr); {
		case hasReturned, now.Before(flush.removeAt):
		case vip != nil && now.Before(flush.restoreAt):
			flushing = append(flushing, s.withoutBackendsToFlush(vip))
		case vip != nil && flush.restoreAt.IsZero() && s.hasConnectionsToFlush(vip):
			if !s.ServedElsewhere(addr) {
				s.pendingFlushes[addr] = flushSchedule{removeAt: now.Add(FlushAfter)}
				continue
			}
			flushing = append(flushing, s.withoutBackendsToFlush(vip))
			s.flushingVIPs = append(s.flushingVIPs, addr)
		default:
			delete(s.pendingFlushes, addr)
		}
	}

	state.VIPs = state.VIPs.With(flushing...)
	return state, time.Time{}
}

// scheduleBackendRestore records when to restore the backends that this Apply has removed to flush their connections.
// It also requests an Apply for the next removal or restore that is due.
func (s *applyStep) scheduleBackendRestore() {
	now := time.Now()
	for _, addr := range s.flushingVIPs {
		s.pendingFlushes[addr] = flushSchedule{removeAt: now, restoreAt: now.Add(flushDuration)}
	}

	var next time.Time
	for _, flush := range s.pendingFlushes {
		change := flush.removeAt
		if !flush.restoreAt.IsZero() {
			change = flush.restoreAt
		}
		next = earlierTime(next, change)
	}
	if !next.IsZero() {
		s.requestReapplyAt(next)
	}
}

// needsFlush reports whether the IPVS connections of a backend must be flushed after the VIP is released. Connections
// that are SNATed to a node's address must be flushed. Connections in which the backend sees the VIP or the client as
// the source are kept, unless they are tunnelled to a pod. A tunnelled connection continues through the next holder, so
// this node's entry becomes stale, and could match a later connection from the same client port.
//
// The TCP connections that this node finishes after a planned move are flushed when that has ended.
func (s *applyStep) needsFlush(vip *model.VIP, f model.Frontend, b model.Backend) bool {
	mayBeFinished := f.Mark.IsRange() || (f.Mark == 0 && f.Proto == model.TCP)
	if mayBeFinished && s.want.Handovers.Keeps(vip.Addr) {
		return false
	}
	if f.Mark.IsRange() {
		f = f.ByAddress()
		b.Addr = netip.AddrPortFrom(b.Addr.Addr(), f.Port)
	}
	if f.Mark != 0 {
		return b.Forwarding == model.Tunnel
	}
	_, seesVIP := slices.BinarySearchFunc(vip.SNATs,
		model.SNAT{VIP: f.Addr, Proto: f.Proto, Backend: b.Addr, Source: model.FromVIP},
		model.SNAT.Compare)
	return b.Forwarding == model.Masquerade && !seesVIP
}

// hasConnectionsToFlush reports whether IPVS has connections of a VIP that need a flush. It returns true if they cannot
// be counted. Counting is much cheaper than removing and restoring the backends.
func (s *applyStep) hasConnectionsToFlush(vip *model.VIP) bool {
	return slices.ContainsFunc(vip.VirtualServices, func(service model.VirtualService) bool {
		counts, err := s.kernel.IPVS.Connections(service.Frontend)
		if err != nil {
			s.errs = append(s.errs, err)
		}
		return err != nil || slices.ContainsFunc(service.Backends, func(b model.Backend) bool {
			return counts[b.Addr] > 0 && s.needsFlush(vip, service.Frontend, b)
		})
	})
}

// withoutBackendsToFlush returns a VIP without the backends whose connections the kernel should flush.
func (s *applyStep) withoutBackendsToFlush(vip *model.VIP) *model.VIP {
	services := slices.Clone(vip.VirtualServices)
	for i, service := range services {
		services[i].Backends = slices.DeleteFunc(slices.Clone(service.Backends),
			func(b model.Backend) bool { return s.needsFlush(vip, service.Frontend, b) })
	}
	return vip.WithVirtualServices(services)
}
