package traffic

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// watchedPort is what a Watcher remembers of a port.
type watchedPort struct {
	Port
	packets  uint64 // from clients, at the last reading
	changed  bool   // in that reading
	counted  map[destination]ipvs.Counters
	backends map[netip.Addr]*watchedBackend // those that get new connections
	// streak is about all backends together. With few clients it lasts sooner than that of any backend.
	streak streak
}

// destination is a backend in one of the port's virtual services.
type destination struct {
	mark    model.Mark
	backend netip.AddrPort
}

type watchedBackend struct {
	interval interval
	found    evidence
	sample   sample // only during a streak
	streak   streak
}

func (p Port) frontend() model.Frontend { return p.VirtualServices[0].ByAddress() }

func (p Port) serves() bool { return p.Held || p.Routed }

func (p Port) hasMark(matches func(model.Mark) bool) bool {
	return slices.ContainsFunc(p.VirtualServices, func(s model.VirtualService) bool { return matches(s.Mark) })
}

// isWatched reports whether connections of clients pass this node: as the first hop, or from a tunnel.
func (p Port) isWatched() bool {
	return p.frontend().Proto != model.SCTP && (p.serves() || p.hasMark(model.Mark.IsDecap))
}

// read begins an interval, and judges it by the counters. It asks for the backends only after traffic. The kernel may
// update their counters a moment after those of their service.
func (p *watchedPort) read(counter Counter, services map[model.Frontend]ipvs.Counters) error {
	var packets uint64
	for _, service := range p.VirtualServices {
		packets += services[ipvs.Key(service.Frontend)].PacketsIn
	}
	unsettled := p.changed
	p.changed = packets != p.packets
	p.packets = packets
	if !p.changed && !unsettled && !p.isSuspect() {
		return nil
	}
	p.followPlan()
	before := p.counted
	p.counted = make(map[destination]ipvs.Counters, len(before))
	for _, service := range p.VirtualServices {
		counted, err := counter.Backends(service.Frontend)
		if err != nil {
			return err
		}
		p.addCounters(service, before, counted)
	}
	for _, backend := range p.backends {
		backend.found = backend.interval.byCounters()
	}
	return nil
}

// followPlan forgets the backends that drain or are gone, and gives the others an empty interval.
func (p *watchedPort) followPlan() {
	before := p.backends
	p.backends = make(map[netip.Addr]*watchedBackend, len(before))
	empty := interval{frontend: p.frontend(), isRange: p.hasMark(model.Mark.IsRange)}
	for _, service := range p.VirtualServices {
		for _, planned := range service.Backends {
			if planned.Weight == 0 {
				continue
			}
			backend := before[planned.Addr.Addr()]
			if backend == nil {
				backend = &watchedBackend{}
			}
			backend.interval = empty
			p.backends[planned.Addr.Addr()] = backend
		}
	}
}

// addCounters adds the traffic of one virtual service to the intervals.
func (p *watchedPort) addCounters(service model.VirtualService, before map[destination]ipvs.Counters, counted map[netip.AddrPort]ipvs.BackendCounters) {
	for _, planned := range service.Backends {
		now, exists := counted[planned.Addr]
		if !exists || planned.Weight == 0 {
			continue
		}
		key := destination{service.Mark, planned.Addr}
		p.counted[key] = now.Counters
		last, known := before[key]
		if !known {
			continue
		}
		more := counterDelta(last, now.Counters)
		sum := &p.backends[planned.Addr.Addr()].interval
		if planned.Forwarding == model.Masquerade {
			sum.Counters = sum.Plus(more)
			sum.active += now.Active
		} else if more.Connections > 0 {
			sum.tunnelled = true
		}
	}
}

func (p *watchedPort) anyBackend(matches func(*watchedBackend) bool) bool {
	for _, backend := range p.backends {
		if matches(backend) {
			return true
		}
	}
	return false
}

func (p *watchedPort) isSuspect() bool {
	return p.anyBackend(func(b *watchedBackend) bool { return b.streak.began() })
}

func (p *watchedPort) has(found evidence) bool {
	return p.anyBackend(func(b *watchedBackend) bool { return b.found == found })
}

// decide judges the undecided backends by the conntrack entries of the VIP.
func (p *watchedPort) decide(entries []model.ConntrackEntry, whole bool) {
	samples := map[netip.Addr]sample{}
	for addr, backend := range p.backends {
		if backend.found == undecided {
			samples[addr] = sample{}
		}
	}
	frontend := p.frontend()
	isRange := p.hasMark(model.Mark.IsRange)
	for _, entry := range entries {
		belongs := entry.To == frontend || (isRange && entry.To.Proto == frontend.Proto)
		if belongs && samples[entry.Server] != nil {
			samples[entry.Server].add(entry)
		}
	}
	for addr, now := range samples {
		backend := p.backends[addr]
		backend.found = backend.interval.byConntrack(backend.sample, now, whole)
		backend.sample = now
	}
}

// endInterval adds the evidence to the streaks.
func (p *watchedPort) endInterval(now time.Time) {
	// If all backends have failed together, the first answer ends the report, also for those that no client tries.
	recovers := p.streak.lasts() && p.anyBackend(func(b *watchedBackend) bool { return b.streak.began() && b.found == answered })
	switch {
	case p.has(answered):
		p.streak.record(answered, now)
	case p.has(unanswered):
		p.streak.record(unanswered, now)
	default:
		p.streak.record(noEvidence, now)
	}
	for _, backend := range p.backends {
		if recovers && backend.found != unanswered {
			backend.found = answered
		}
		backend.streak.record(backend.found, now)
		backend.found = noEvidence
		if !backend.streak.began() {
			backend.sample = nil
		}
	}
	if !p.isSuspect() {
		p.streak = streak{}
	}
}

// report returns what the port leaves unanswered, if anything.
func (p *watchedPort) report(conntrackFull bool) (model.Unanswered, bool) {
	frontend := p.frontend()
	report := model.Unanswered{VIP: frontend.Addr, Port: frontend.Port, Proto: frontend.Proto}
	if conntrackFull && p.serves() {
		report.ConntrackFull = true
		return report, true
	}
	var failing []netip.Addr
	for addr, backend := range p.backends {
		if backend.streak.lasts() || (p.streak.lasts() && backend.streak.began()) {
			failing = append(failing, addr)
		}
	}
	// A few clients may meet only the one bad backend.
	triedEnough := len(failing) == len(p.backends) || len(failing) > model.NamedBackends
	if isTotal := p.serves() && p.streak.lasts() && triedEnough; !isTotal {
		slices.SortFunc(failing, netip.Addr.Compare)
		report.Backends = failing[:min(len(failing), model.NamedBackends+1)]
	}
	return report, len(failing) > 0
}
