package traffic

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// Frontend returns the address, number and protocol of the port.
func (p Port) Frontend() model.Frontend { return p.VirtualServices[0].ByAddress() }

// IsRange reports whether the backends get many ports, of which most may be closed.
func (p Port) IsRange() bool { return p.hasMark(model.Mark.IsRange) }

func (p Port) serves() bool { return p.Held || p.Routed }

func (p Port) hasMark(matches func(model.Mark) bool) bool {
	return slices.ContainsFunc(p.VirtualServices, func(s model.VirtualService) bool { return matches(s.Mark) })
}

// isWatched reports whether connections of clients pass this node: as the first hop, or from a tunnel.
func (p Port) isWatched() bool {
	return p.Frontend().Proto != model.SCTP && (p.serves() || p.hasMark(model.Mark.IsDecap))
}

// VisibleBackends returns the backends in use whose answers pass this node, and the number of all backends in use.
func (p Port) VisibleBackends() (visible []netip.AddrPort, all int) {
	isHidden := map[netip.AddrPort]bool{}
	for _, service := range p.VirtualServices {
		for _, b := range service.Backends {
			if b.Weight > 0 || slices.Contains(p.Outliers.Ejected, b.Addr) {
				addr := netip.AddrPortFrom(b.Addr.Addr(), cmp.Or(b.Addr.Port(), service.Port)) // a range has no port
				isHidden[addr] = isHidden[addr] || b.Forwarding != model.Masquerade
			}
		}
	}
	for addr, hidden := range isHidden {
		if !hidden && !slices.Contains(p.Down, addr) {
			visible = append(visible, addr)
		}
	}
	slices.SortFunc(visible, netip.AddrPort.Compare)
	return visible, len(isHidden)
}

// watchedPort is what a Watcher remembers of a port.
type watchedPort struct {
	Port
	packets  uint64 // from clients, at the last reading
	changed  bool   // in that reading
	counted  map[destination]ipvs.Counters
	backends map[netip.Addr]*watchedBackend // the visible ones
	whole    bool                           // their samples have all connections
}

// destination is a backend in one of the port's virtual services.
type destination struct {
	mark    model.Mark
	backend netip.AddrPort
}

type watchedBackend struct {
	counters  ipvs.Counters // of this interval
	sample    sample
	uncounted uint64 // see weighTCP
}

// read counts the traffic of an interval. It asks for the backends only after traffic. The kernel may update their counters a
// moment after those of their service.
func (p *watchedPort) read(counter Counter, services map[model.Frontend]ipvs.Counters) error {
	var packets uint64
	for _, service := range p.VirtualServices {
		packets += services[ipvs.Key(service.Frontend)].PacketsIn
	}
	unsettled := p.changed
	p.changed = packets != p.packets
	p.packets = packets
	if !p.changed && !unsettled {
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
		p.addCounters(service.Mark, before, counted)
	}
	return nil
}

// followPlan forgets the backends that drain or are gone.
func (p *watchedPort) followPlan() {
	before := p.backends
	visible, _ := p.VisibleBackends()
	p.backends = make(map[netip.Addr]*watchedBackend, len(visible))
	for _, addr := range visible {
		p.backends[addr.Addr()] = cmp.Or(before[addr.Addr()], &watchedBackend{})
	}
}

// addCounters adds the traffic of one virtual service to the interval.
func (p *watchedPort) addCounters(mark model.Mark, before map[destination]ipvs.Counters, counted map[netip.AddrPort]ipvs.BackendCounters) {
	for addr, now := range counted {
		key := destination{mark, addr}
		p.counted[key] = now.Counters
		last, known := before[key]
		isAllRecent := now.Connections <= now.Active+now.Inactive // else the counters may be days old
		if backend := p.backends[addr.Addr()]; backend != nil && (known || isAllRecent) {
			backend.counters = backend.counters.Plus(counterDelta(last, now.Counters))
		}
	}
}

func (p *watchedPort) needsConntrack() bool {
	isUDP := p.Frontend().Proto == model.UDP
	for _, backend := range p.backends {
		if isUDP && backend.counters.PacketsOut > 0 && !p.IsRange() {
			return true
		}
		if !isUDP && backend.counters.Connections > 0 {
			return true
		}
	}
	return false
}

// samples sorts the conntrack entries of the VIP by backend.
func (p *watchedPort) samples(entries []model.ConntrackEntry) map[netip.Addr]sample {
	samples := map[netip.Addr]sample{}
	frontend, isRange := p.Frontend(), p.IsRange()
	for _, entry := range entries {
		belongs := entry.To == frontend || (isRange && entry.To.Proto == frontend.Proto)
		if !belongs {
			continue
		}
		if samples[entry.Server] == nil {
			samples[entry.Server] = sample{}
		}
		samples[entry.Server].add(entry)
	}
	return samples
}

// endInterval weighs the counters against the conntrack entries of the VIP, which come from a share of the table.
func (p *watchedPort) endInterval(entries []model.ConntrackEntry, share float64) map[netip.Addr]Evidence {
	if len(p.backends) == 0 {
		return nil
	}
	samples := p.samples(entries)
	all := map[netip.Addr]Evidence{}
	for addr, backend := range p.backends {
		if found := p.weigh(backend, samples[addr], share); found != (Evidence{}) {
			all[addr] = found
		}
		backend.counters = ipvs.Counters{}
		if share > 0 {
			backend.sample = samples[addr]
		}
	}
	p.whole = share == 1
	return all
}

func (p *watchedPort) weigh(backend *watchedBackend, now sample, share float64) (found Evidence) {
	counted := interval{Counters: backend.counters, is4: p.Frontend().Addr.Is4()}
	fresh := now.since(backend.sample)
	switch isTCP := p.Frontend().Proto == model.TCP; {
	case isTCP && p.IsRange(): // its closed ports refuse connections
		found, _ = counted.weighTCP(fresh, 0, 0)
	case isTCP:
		found, backend.uncounted = counted.weighTCP(fresh, counted.expectedEntries(share), backend.uncounted)
	case !p.IsRange():
		found = counted.weighUDP(now.since(nil), fresh, share == 1)
	}
	return found
}

// lacksReply reports whether the last sample shows that a connection got no reply.
func (p *watchedPort) lacksReply(c ipvs.Connection) bool {
	backend := p.backends[c.Backend]
	if backend == nil {
		return false
	}
	tracked, found := backend.sample[c.Client]
	return !tracked.replied && (found || p.whole)
}
