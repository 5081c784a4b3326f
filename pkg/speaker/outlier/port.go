package outlier

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
)

// forgetAfter ends the probes and the report of a port whose clients have given up. Only ejected backends are probed for longer.
const forgetAfter = 70 * time.Second

// port is what a Detector knows about a port.
type port struct {
	traffic.Port
	backends      []*backend // the visible ones, sorted; only after traffic
	totalBackends int        // with the others
	// siblings are all ports of the same Service at this VIP. They are set only while the port is open.
	siblings []*port

	conntrackFull bool
	// hasAnsweredClient says that a client has ever got an answer, and hasPassedProbe that a probe has.
	hasAnsweredClient, hasPassedProbe bool
	lastClientFailureAt               time.Time // when a client last failed
	// allWereBroken says that all backends failed at the last decision, and allBrokenAt is when that was last true.
	allWereBroken bool
	allBrokenAt   time.Time
	// unexplainedFailures has the intervals in which clients failed at backends that work. client is one of them, as of clientLookedUpAt.
	unexplainedFailures traffic.Streak
	failingClient       netip.Addr
	clientLookedUpAt    time.Time
}

// isActive reports whether there is something to probe, to report or to end.
func (p *port) isActive(now time.Time) bool {
	isProbed := func(b *backend) bool { return b.connectFailure.probing || b.hang.probing }
	return p.conntrackFull || now.Sub(p.lastClientFailureAt) <= forgetAfter || slices.ContainsFunc(p.backends, isProbed)
}

func (p *port) syncBackends() {
	before := make(map[netip.AddrPort]*backend, len(p.backends))
	for _, b := range p.backends {
		before[b.addr] = b
	}
	visible, all := p.VisibleBackends()
	p.totalBackends = all
	p.backends = model.Map(visible, func(addr netip.AddrPort) *backend { return cmp.Or(before[addr], &backend{addr: addr}) })
}

// observe takes the evidence of the interval from since to now.
func (p *port) observe(seen traffic.Observation, since, now time.Time) {
	p.Port = seen.Port
	p.conntrackFull = seen.ConntrackFull
	if len(seen.Backends) == 0 && !p.isActive(now) {
		return
	}
	p.syncBackends()
	isUnexplained := false
	for _, b := range p.backends {
		if found := seen.Backends[b.addr.Addr()]; !b.ejected {
			p.observeBackend(b, found, since, now)
			isUnexplained = isUnexplained || found.Failed > 0
		}
	}
	p.unexplainedFailures.Record(isUnexplained, now)
	if slices.ContainsFunc(p.backends, (*backend).isBroken) {
		p.unexplainedFailures = traffic.Streak{}
	}
	if now.Sub(p.lastClientFailureAt) > forgetAfter {
		p.dropSuspicions()
	}
}

func (p *port) observeBackend(b *backend, found traffic.Evidence, since, now time.Time) {
	if found.Answered > 0 {
		p.hasAnsweredClient = true
		b.recordClientAnswer(since, p.Outliers.OwnPods)
	}
	if found.Failed > 0 || found.RepliesLost || (found.Abandoned > 0 && !found.SentData) {
		p.lastClientFailureAt = now
	}
	if !p.canProbe() {
		b.icmpErrors.Record(found.Failed > 0, now)
		return
	}
	b.lostReplies.Record(found.RepliesLost, now)
	b.connectFailure.countConnections(found.Failed, found.Answered, now)
	b.countAbandonedConnections(found, now)
}

// canProbe is false for UDP with SNAT. A host limits its ICMP errors for each source, so clients would use up those for the probe.
func (p *port) canProbe() bool { return p.Frontend().Proto == model.TCP || p.Outliers.OwnPods }

// dropSuspicions ends the probes of all backends that get connections.
func (p *port) dropSuspicions() {
	for _, b := range p.backends {
		b.hang.stopProbing()
		if !b.ejected {
			b.connectFailure.stopProbing()
		}
	}
}

// restoreAll gives connections to all backends.
func (p *port) restoreAll() {
	for _, b := range p.backends {
		b.ejected = false
	}
}

func (p *port) backendsThat(matches func(*backend) bool) []*backend {
	return slices.DeleteFunc(slices.Clone(p.backends), func(b *backend) bool { return !matches(b) })
}

func (p *port) allBackendsBroken() bool {
	return len(p.backends) > 0 && len(p.backendsThat((*backend).isBroken)) == len(p.backends)
}

// updateEjections is the rule: a backend that fails clients and its probe is ejected, if another one has worked since.
func (p *port) updateEjections(now time.Time) {
	isDead := p.allBackendsBroken()
	if isDead || p.allWereBroken {
		p.allBrokenAt = now
	}
	p.allWereBroken = isDead
	var newest time.Time
	broken := p.backendsThat((*backend).failsClientsAndProbe)
	for _, b := range broken {
		newest = latest(newest, b.connectFailure.failedAt)
	}
	hasWorked := func(b *backend) bool { return !b.isBroken() && !b.connectFailure.passedAt.Before(newest) }
	switch {
	case len(broken) == 0 || isDead:
		p.restoreAll()
	case now.Sub(p.allBrokenAt) < connectProbeEvery+connectTimeout:
		// The others may have recovered, too. Until their next probes, the first backend would get all waiting clients.
		p.restoreAll()
	case slices.ContainsFunc(p.backends, hasWorked):
		p.restoreAll()
		p.eject(broken)
	default:
		p.probeHealthyBackends()
	}
}

// eject takes backends out. Under overload each ejection adds load to the others, so half of all backends stay then.
func (p *port) eject(broken []*backend) {
	if !p.Outliers.MayEject || p.IsRange() {
		return
	}
	// A NetworkPolicy may close the port to all clients, and a pod of this node still admits the probe. Servers may also
	// admit the VIP and no probe, so that they would never return.
	if !p.hasAnsweredClient || !p.hasPassedProbe {
		return
	}
	slices.SortStableFunc(broken, func(a, b *backend) int { return a.connectFailure.failedAt.Compare(b.connectFailure.failedAt) })
	room := len(p.backends) / 2
	if p.Outliers.IgnoresProbeTimeouts {
		room = 0
	}
	for _, b := range broken {
		if !b.connectFailure.mayBeOverload() {
			b.ejected = true
			room--
		}
	}
	for _, b := range broken {
		if !b.ejected && room > 0 {
			b.ejected = true
			room--
		}
	}
}

// probeHealthyBackends looks for a backend that works. It asks as many at once as have failed: one if a pod is broken, and soon all
// if the port is dead.
func (p *port) probeHealthyBackends() {
	others := p.backendsThat(func(b *backend) bool { return !b.isBroken() })
	slices.SortStableFunc(others, func(a, b *backend) int { return a.connectFailure.passedAt.Compare(b.connectFailure.passedAt) })
	failed := len(p.backends) - len(others)
	for _, b := range others[:min(max(failed, 1), len(others))] {
		b.connectFailure.probing = true
	}
}

// isUnused reports whether the port has never answered, beside one that does.
func (p *port) isUnused() bool {
	return !p.hasAnsweredClient && slices.ContainsFunc(p.siblings, func(other *port) bool { return other != p && other.works() })
}

func (p *port) works() bool {
	if p.hasAnsweredClient {
		return !p.allBackendsBroken()
	}
	return p.hasPassedProbe && !slices.ContainsFunc(p.backends, (*backend).failsClientsAndProbe)
}

// unprobedSibling returns a port that could show this one to be unused, or nil. The Service may have no clients at night.
func (p *port) unprobedSibling() *port {
	if p.hasAnsweredClient || p.isUnused() || !slices.ContainsFunc(p.backends, (*backend).isBroken) {
		return nil
	}
	for _, other := range p.siblings {
		isUntried := !other.hasPassedProbe && !other.allBackendsBroken()
		if other != p && other.Frontend().Proto == model.TCP && isUntried {
			return other
		}
	}
	return nil
}
