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

// IsRange reports whether this is a port range. Most ports of a range may be closed on the backends.
func (p Port) IsRange() bool { return p.hasMark(model.Mark.IsRange) }

func (p Port) isServedHere() bool { return p.Held || p.Routed }

func (p Port) hasMark(matches func(model.Mark) bool) bool {
	return slices.ContainsFunc(p.VirtualServices, func(s model.VirtualService) bool { return matches(s.Mark) })
}

// isWatched reports whether a Watcher tracks the port. It does for TCP and UDP if client connections pass through this
// node, either directly or from a tunnel.
func (p Port) isWatched() bool {
	return p.Frontend().Proto != model.SCTP && (p.isServedHere() || p.hasMark(model.Mark.IsDecap))
}

// VisibleBackends returns the backends whose replies pass through this node, and the total number of backends. Both
// results leave out draining backends, but include those that outlier detection has ejected. visible also leaves out
// the pods in p.Down.
func (p Port) VisibleBackends() (visible []netip.AddrPort, all int) {
	isHidden := map[netip.AddrPort]bool{}
	for _, service := range p.VirtualServices {
		for _, b := range service.Backends {
			if b.Weight > 0 || slices.Contains(p.Outliers.Ejected, b.Addr) {
				addr := netip.AddrPortFrom(b.Addr.Addr(), cmp.Or(b.Addr.Port(), service.Port)) // the backends of a port range have port 0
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
	lastPacketCount  uint64 // packets from clients, at the last reading
	hadTraffic       bool   // true if lastPacketCount changed at the last reading
	lastCounters     map[backendKey]ipvs.Counters
	backends         map[netip.Addr]*watchedBackend // the backends whose replies pass this node
	sampleIsComplete bool                           // the last sample covered the whole conntrack table
}

// backendKey is a backend in one of the port's virtual services.
type backendKey struct {
	mark    model.Mark
	backend netip.AddrPort
}

type watchedBackend struct {
	counters         ipvs.Counters // the traffic of the current interval
	lastSample       conntrackSample
	uncountedReplies uint64 // replies in conntrack that the IPVS counters do not include yet
}

// readCounters counts the port's traffic in one interval. It reads the backends' counters only if the port had traffic in this
// interval or the previous one. Traffic in the previous interval matters, because the kernel may update the backends'
// counters shortly after those of their service.
func (p *watchedPort) readCounters(counter Counter, services map[model.Frontend]ipvs.Counters) error {
	var packets uint64
	for _, service := range p.VirtualServices {
		packets += services[ipvs.Key(service.Frontend)].PacketsIn
	}

	unsettled := p.hadTraffic
	p.hadTraffic = packets != p.lastPacketCount
	p.lastPacketCount = packets
	if !p.hadTraffic && !unsettled {
		return nil
	}

	p.syncBackends()
	before := p.lastCounters
	p.lastCounters = make(map[backendKey]ipvs.Counters, len(before))
	for _, service := range p.VirtualServices {
		counted, err := counter.Backends(service.Frontend)
		if err != nil {
			return err
		}
		p.addCounters(service.Mark, before, counted)
	}
	return nil
}

// syncBackends updates p.backends to the current VisibleBackends, and drops the state of draining and removed backends.
func (p *watchedPort) syncBackends() {
	before := p.backends
	visible, _ := p.VisibleBackends()
	p.backends = make(map[netip.Addr]*watchedBackend, len(visible))
	for _, addr := range visible {
		p.backends[addr.Addr()] = cmp.Or(before[addr.Addr()], &watchedBackend{})
	}
}

// addCounters adds the traffic of one virtual service to the interval.
func (p *watchedPort) addCounters(mark model.Mark, before map[backendKey]ipvs.Counters, counted map[netip.AddrPort]ipvs.BackendCounters) {
	for addr, now := range counted {
		key := backendKey{mark, addr}
		p.lastCounters[key] = now.Counters
		last, known := before[key]
		// Without a previous reading to subtract, the backend's counters may include traffic from days ago. So use them
		// only if every connection that they count is still in the IPVS table, which shows that the traffic is recent.
		isAllRecent := now.Connections <= now.Active+now.Inactive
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

// samplesByBackend selects the port's entries from the conntrack entries of its VIP, and groups them by backend.
func (p *watchedPort) samplesByBackend(entries []model.ConntrackEntry) map[netip.Addr]conntrackSample {
	samples := map[netip.Addr]conntrackSample{}
	frontend, isRange := p.Frontend(), p.IsRange()
	for _, entry := range entries {
		belongs := entry.To == frontend || (isRange && entry.To.Proto == frontend.Proto)
		if !belongs {
			continue
		}
		if samples[entry.Server] == nil {
			samples[entry.Server] = conntrackSample{}
		}
		samples[entry.Server].add(entry)
	}
	return samples
}

// endInterval compares the interval's IPVS counters with the VIP's conntrack entries, returns how each backend's
// connections fared, and starts a new interval. share is the fraction of the conntrack table that was read.
func (p *watchedPort) endInterval(entries []model.ConntrackEntry, share float64) map[netip.Addr]Evidence {
	if len(p.backends) == 0 {
		return nil
	}
	samples := p.samplesByBackend(entries)
	all := map[netip.Addr]Evidence{}
	for addr, backend := range p.backends {
		if found := p.evaluateBackend(backend, samples[addr], share); found != (Evidence{}) {
			all[addr] = found
		}
		backend.counters = ipvs.Counters{}
		if share > 0 {
			backend.lastSample = samples[addr]
		}
	}
	p.sampleIsComplete = share == 1
	return all
}

func (p *watchedPort) evaluateBackend(backend *watchedBackend, now conntrackSample, share float64) (found Evidence) {
	counted := intervalCounters{Counters: backend.counters, is4: p.Frontend().Addr.Is4()}
	fresh := now.changesSince(backend.lastSample)
	switch isTCP := p.Frontend().Proto == model.TCP; {
	// In a port range, rejected connections do not count as failures, because many of its ports may be closed.
	case isTCP && p.IsRange():
		found, _ = counted.evaluateTCP(fresh, 0, 0)
	case isTCP:
		found, backend.uncountedReplies = counted.evaluateTCP(fresh, counted.expectedEntries(share), backend.uncountedReplies)
	case !p.IsRange():
		found = counted.evaluateUDP(now.changesSince(nil), fresh, share == 1)
	}
	return found
}

// lacksReply reports whether the last sample shows that a connection got no reply.
func (p *watchedPort) lacksReply(c ipvs.Connection) bool {
	backend := p.backends[c.Backend]
	if backend == nil {
		return false
	}
	tracked, found := backend.lastSample[c.Client]
	return !tracked.replied && (found || p.sampleIsComplete)
}
