package connectivity

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// observeTime is the least time between two looks at conntrack. A sound handshake is over by then.
	observeTime = time.Second
	// traceTime is the least length of a trace. Tries begin after traceLead, when the other nodes trace, too.
	traceTime = 2600 * time.Millisecond
	traceLead = 500 * time.Millisecond
	// mostNamed limits the clients and strays that findings name, and mostTraced the servers of a trace.
	mostNamed  = 16
	mostTraced = 2000
)

// Gauges are counters of a node.
type Gauges struct {
	Conntrack, ConntrackMax int
	// Counters are those of nstat. RelayResets counts by Service the connections for which the relay had no room.
	Counters    map[string]int64
	RelayResets map[string]int64
}

// dropCounters explains the counters of nstat that count lost packets.
var dropCounters = map[string]string{
	"TcpExtIPReversePathFilter": "the reverse path filter (rp_filter) drops packets",
	"IpInAddrErrors":            "packets for others are dropped, as without net.ipv4.ip_forward",
	"Ip6InAddrErrors":           "packets for others are dropped, as without net.ipv6.conf.all.forwarding",
	"IpExtInNoRoutes":           "IPv4 packets find no route",
	"Ip6InNoRoutes":             "IPv6 packets find no route",
	"IpFragFails":               "IPv4 packets exceed an MTU",
	"Ip6InTooBigErrors":         "IPv6 packets exceed an MTU",
	"TcpExtListenDrops":         "a server of the node has a full listen queue",
}

// observe runs the tries, and adds what the kernel has noticed meanwhile.
func (n *Node) observe(ctx context.Context, q Question, looks []*look, findings *Findings, try func()) {
	var vips []netip.Addr
	for _, l := range looks {
		vips = append(vips, l.addr)
	}
	started, gauges, length := time.Now(), n.kernel.Gauges(), observeTime
	before, _ := n.kernel.Tracked(vips)
	endTrace := func() []model.TraceEvent { return nil }
	if q.Trace {
		endTrace, length = n.trace(ctx, q, looks, findings), traceTime
		pause(ctx, traceLead)
	}
	try()
	pause(ctx, length-time.Since(started))
	traced, now := endTrace(), n.kernel.Gauges()
	after, all := n.kernel.Tracked(vips)
	findings.Conntrack, findings.ConntrackMax = max(gauges.Conntrack, now.Conntrack), now.ConntrackMax
	for _, name := range slices.Sorted(maps.Keys(dropCounters)) {
		if q.Trace && now.Counters[name] > gauges.Counters[name] {
			findings.Drops = append(findings.Drops, dropCounters[name])
		}
	}
	earlier, later := byFrontend(before), byFrontend(after)
	for _, l := range looks {
		for _, f := range l.frontends {
			key, port := keyOf(l.addr, f), l.found.Ports[portOf(f)]
			port.RelayResets = max(0, now.RelayResets[ServiceOf(f)]-gauges.RelayResets[ServiceOf(f)])
			port.Passages = passagesOf(traced, key.Proto, l.serversOf(f))
			port.addTracked(earlier[key], later[key], all, l.serversOf(f))
		}
		l.addWaysBack()
	}
}

// trace begins a trace, and returns the function that ends it.
func (n *Node) trace(ctx context.Context, q Question, looks []*look, findings *Findings) func() []model.TraceEvent {
	servers := map[netip.Addr]bool{}
	for _, l := range looks {
		servers[l.addr] = true
		for _, f := range l.frontends {
			for server := range l.serversOf(f) {
				if len(servers) < mostTraced {
					servers[server.Addr()] = true
				}
			}
		}
	}
	follow, err := n.kernel.Trace(slices.Collect(maps.Keys(servers)), q.Traced[:min(len(q.Traced), mostNamed)])
	ctx, cancel := context.WithCancel(ctx)
	var traced []model.TraceEvent
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err == nil {
			traced, err = follow(ctx)
		}
	}()
	return func() []model.TraceEvent {
		cancel()
		<-done
		findings.Traced = err == nil
		if err != nil {
			findings.Untraced = err.Error()
		}
		return traced
	}
}

// serversOf maps the addresses that packets of a frontend have in this node to the frontend or a backend.
func (l *look) serversOf(f *v1alpha1.Frontend) map[netip.AddrPort]netip.AddrPort {
	frontend := netip.AddrPortFrom(l.addr, uint16(f.Port))
	servers := map[netip.AddrPort]netip.AddrPort{frontend: frontend}
	if header := plan.ProxyProtocolOf(f); header != 0 {
		servers[netip.AddrPortFrom(l.addr, header.RelayPort())] = frontend
	}
	backends := l.speaker.OwnPods(l.vip, f)
	for _, part := range []*plan.VIPPlan{l.part, l.speaker.VIPPlan(l.vip.Name)} { // pods come and go during a test
		for _, b := range serverOf(cmp.Or(part, &plan.VIPPlan{}), keyOf(l.addr, f)).Backends {
			backends = append(backends, b.Addr)
		}
	}
	for _, backend := range backends {
		const loopBit = 0x8000 // in the port that conntrack records: see pkg/datapath/nftables/rules/loop.nft
		servers[netip.AddrPortFrom(backend.Addr(), backend.Port()^loopBit)] = backend
		servers[backend] = backend
	}
	return servers
}

// passagesOf sums up the traced packets of some servers.
func passagesOf(traced []model.TraceEvent, proto model.Protocol, servers map[netip.AddrPort]netip.AddrPort) (passages []Passage) {
	type connection struct {
		Passage
		port uint16
	}
	index, begun := map[Passage]int{}, map[connection]time.Time{}
	for _, packet := range traced {
		p, client := Passage{Stage: packet.Stage, Rule: packet.Rule, Server: servers[packet.To]}, packet.From
		if !p.Server.IsValid() {
			p.Server, p.Answer, client = servers[packet.From], true, packet.To
		}
		if !p.Server.IsValid() || packet.Proto != proto {
			continue
		}
		p.Client = client.Addr()
		if _, known := index[p]; !known {
			index[p], passages = len(passages), append(passages, p)
		}
		if !packet.First {
			continue
		}
		// A packet may pass a stage twice at once, as in a bridge. TCP repeats a SYN after a second.
		if first, again := begun[connection{p, client.Port()}]; !again {
			begun[connection{p, client.Port()}] = packet.At
		} else if packet.At.Sub(first) > time.Second/2 {
			passages[index[p]].Repeated = true
		}
	}
	return passages
}

func byFrontend(tracked []model.ConntrackEntry) map[model.Frontend][]model.ConntrackEntry {
	sorted := map[model.Frontend][]model.ConntrackEntry{}
	for _, t := range tracked {
		sorted[t.To] = append(sorted[t.To], t)
	}
	return sorted
}

// addTracked compares two looks at conntrack. Unless they have all entries, only an unanswered one is surely new.
func (p *PortFindings) addTracked(before, after []model.ConntrackEntry, all bool, servers map[netip.AddrPort]netip.AddrPort) {
	earlier, known := map[netip.AddrPort]model.Progress{}, map[netip.Addr]bool{}
	for _, t := range before {
		earlier[t.Client] = t.Progress
	}
	for server := range servers {
		known[server.Addr()] = true
	}
	p.HalfOpen = map[netip.Addr]int{}
	for _, t := range after {
		progress, old := earlier[t.Client]
		switch client := t.Client.Addr(); {
		case t.Progress == model.ProgressCompleted:
			p.Completed++
			if len(p.Served) < mostNamed && !slices.Contains(p.Served, client) {
				p.Served = append(p.Served, client)
			}
		case t.Progress == model.ProgressHalfOpen && progress == t.Progress && (p.HalfOpen[client] > 0 || len(p.HalfOpen) < mostNamed):
			p.HalfOpen[client]++
		}
		if !old && (all || t.Progress == model.ProgressUnanswered) && !known[t.Server] && len(p.Strays) < mostNamed {
			known[t.Server], p.Strays = true, append(p.Strays, t.Server)
		}
	}
}

// addWaysBack looks up the routes to the clients that the findings name, and to silent backends.
func (l *look) addWaysBack() {
	clients := slices.Clone(l.question.Traced[:min(len(l.question.Traced), mostNamed)])
	for _, port := range l.found.Ports {
		clients = slices.AppendSeq(clients, maps.Keys(port.HalfOpen))
		for _, b := range port.Backends {
			if b.Outcome == Unreached && len(clients) < 2*mostNamed {
				clients = append(clients, b.Addr.Addr())
			}
		}
	}
	l.found.WaysBack = map[netip.Addr]WayBack{}
	for _, client := range clients {
		if _, known := l.found.WaysBack[client]; !known && client.BitLen() == l.addr.BitLen() {
			l.found.WaysBack[client] = l.kernel.WayBack(l.addr, client)
		}
	}
}
