package layer2

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// The number and timing of the probes that check whether an address is free before it is announced. Three packets are
// usual: RFC 5227 (section 1.1, PROBE_NUM) requires three, and hosts with thorough duplicate address detection also
// send three (RFC 4862, section 5.1, DupAddrDetectTransmits, default 1).
//
// RFC 5227 also waits 1 to 2 s between probes and 2 s after the last one (PROBE_MIN, PROBE_MAX, ANNOUNCE_WAIT), to
// allow for slow Ethernet ports and sleeping hosts. With those times, a Service would be without its address for 7 s.
// The times here are shorter, because the kernel of a running host answers within a millisecond on a LAN. A host that
// misses these probes is found later, because the Announcer keeps probing the addresses that it announces.
const (
	probeCount      = 3
	probeInterval   = 40 * time.Millisecond
	probeAnswerWait = 60 * time.Millisecond // how long to wait for answers after the last probe
	// confirmationWait is how long a probe waits for a host outside the cluster to confirm that it uses an address. A
	// switch may answer a broadcast probe from a stale cache entry, so the host is asked again by unicast. If the wait
	// is too short, a Wi-Fi host that sleeps for several beacons of 100 ms is missed. If it is too long, a stale entry
	// delays the VIP. Kernels wait equally long for a neighbour (RFC 4861, section 10, RETRANS_TIMER).
	confirmationWait = time.Second
)

// errStopped is what Probe returns when Run has ended.
var errStopped = errors.New("the announcer has stopped")

// Probe sends ARP or NDP probes for the bindings' addresses, and returns the other hosts that use them. It takes about
// 140 ms. A switch may answer a broadcast from its own table, so an answer counts only if the host also answers a
// unicast (RFC 9161, section 3.3). Probe waits up to confirmationWait for this second answer, but only if none of the
// other addresses is free. Otherwise it returns the first answer marked as Unconfirmed, and the caller should probe
// again without the free addresses.
//
// The result also includes hosts that only probe for an address, and do not use it. If some probes cannot be sent, the
// error wraps model.Failures, and the other results are valid. The method Run must be running.
func (a *Announcer) Probe(ctx context.Context, bindings []model.Binding) (map[netip.Addr]model.AddressClaim, error) {
	return a.runProbeSession(ctx, newProbeSession(bindings, unknownHolder))
}

// Search is like Probe, for VIPs that a known node is expected to have (see Config.Holder). It asks that node by
// unicast, which also works with switches that drop or suppress broadcast probes. If the node is down, Search sends
// only three packets, however many VIPs the node had. If some VIPs are not found, other nodes may be about to take them
// over, so for a short time afterwards their announcements are reported to Config.Seen.
func (a *Announcer) Search(ctx context.Context, bindings []model.Binding) (map[netip.Addr]model.AddressClaim, error) {
	s := newProbeSession(bindings, a.holderMAC)
	s.limitProbes = true
	s.addSuccessors(a.successors)
	s.halveWaits = a.useFastSearch != nil && a.useFastSearch()
	found, err := a.runProbeSession(ctx, s)
	if len(found) < len(bindings) {
		a.claimMonitor.watchAllBriefly()
	}
	return found, err
}

func (a *Announcer) runProbeSession(ctx context.Context, s *probeSession) (map[netip.Addr]model.AddressClaim, error) {
	if len(s.bindings) == 0 {
		return nil, nil
	}
	a.claimMonitor.watch(s.bindings)
	defer a.claimMonitor.unwatch(s.bindings)
	a.startProbeSession(s)
	select {
	case <-s.done:
		return s.foundClaims, s.err
	case <-ctx.Done():
		a.mu.Lock()
		defer a.mu.Unlock()
		a.probeSessions = slices.DeleteFunc(a.probeSessions, func(other *probeSession) bool { return other == s })
		return nil, fmt.Errorf("probe %d addresses: %w", len(s.bindings), ctx.Err())
	}
}

func (a *Announcer) startProbeSession(s *probeSession) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.probeSessions = append(a.probeSessions, s)
	a.wakeUp()
}

// sendProbe sends the next probe that is due, and returns false if none is. The caller holds mu.
func (a *Announcer) sendProbe(now time.Time, checked map[string]error) bool {
	for _, s := range a.probeSessions {
		q, due := s.takeDueQuery(now)
		if !due {
			continue
		}
		_, err := a.ensureSocket(q.Interface, now, checked)
		if err == nil {
			err = a.transport.sendQuery(q)
		}
		if err != nil {
			s.recordSendError(q, err)
		}
		return true
	}
	return false
}

// finishSessions ends the probe sessions whose time is over. The caller holds mu.
func (a *Announcer) finishSessions(now time.Time) {
	a.probeSessions = slices.DeleteFunc(a.probeSessions, func(s *probeSession) bool {
		over := s.isFinished(now)
		if over {
			s.addUnconfirmedClaims(now)
			s.finish(nil)
		}
		return over
	})
}
