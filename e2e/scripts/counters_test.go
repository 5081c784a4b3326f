package scripts

import (
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
)

// handshakeTimeout is how long IPVS remembers an unfinished handshake.
const handshakeTimeout = time.Minute

// kernelCounters is what IPVS and conntrack of one kernel know of the requests of a story's client. The world's mu guards it.
type kernelCounters struct {
	requests    int
	backends    map[backendKey]*countedBackend
	sourcePorts map[model.Frontend]uint16 // of the last request
}

func newKernelCounters() *kernelCounters {
	return &kernelCounters{backends: map[backendKey]*countedBackend{}, sourcePorts: map[model.Frontend]uint16{}}
}

type backendKey struct {
	service model.Frontend
	backend netip.AddrPort
}

type countedBackend struct {
	ipvs.Counters
	flows []flow // the oldest first
}

type flow struct {
	model.ConntrackEntry
	startedAt time.Time
}

// packetSizes returns the packets of a request in both directions, by their bytes after the IP header.
func packetSizes(proto model.Protocol, answered bool) (in, out []uint64) {
	const syn, ack, question, answer = 40, 32, 110, 220
	switch {
	case proto == model.UDP && answered:
		return []uint64{question}, []uint64{answer}
	case proto == model.UDP:
		return []uint64{question}, nil
	case answered:
		return []uint64{syn, ack, question, ack}, []uint64{syn, answer, ack}
	}
	return []uint64{syn, syn}, nil
}

// add counts a request of a client. answered says that the answer has passed this kernel.
func (c *kernelCounters) add(client netip.Addr, to model.Frontend, at backendKey, answered bool) {
	c.requests++
	c.sourcePorts[to]++
	if c.backends[at] == nil {
		c.backends[at] = &countedBackend{}
	}
	b := c.backends[at]
	ipHeader := uint64(40)
	if client.Is4() {
		ipHeader = 20
	}
	b.Connections++
	in, out := packetSizes(to.Proto, answered)
	for _, size := range in {
		b.PacketsIn++
		b.BytesIn += ipHeader + size
	}
	for _, size := range out {
		b.PacketsOut++
		b.BytesOut += ipHeader + size
	}
	entry := model.ConntrackEntry{
		Client: netip.AddrPortFrom(client, c.sourcePorts[to]), To: to, Server: at.backend.Addr(), Replied: answered,
		Progress: model.ProgressUnanswered,
	}
	if answered {
		entry.Progress = model.ProgressCompleted
	}
	b.flows = append(b.recentFlows(), flow{entry, time.Now()})
}

func (b *countedBackend) recentFlows() []flow {
	flows := b.flows
	for len(flows) > 0 && time.Since(flows[0].startedAt) > handshakeTimeout {
		flows = flows[1:]
	}
	return flows
}

func (b *countedBackend) read() (counted ipvs.BackendCounters) {
	if b == nil {
		return counted
	}
	counted.Counters = b.Counters
	for _, f := range b.recentFlows() {
		if f.To.Proto == model.TCP && !f.Replied {
			counted.Active++
		} else {
			counted.Inactive++
		}
	}
	return counted
}

// counterReader is a process's traffic.Kernel, and its traffic.Counter.
type counterReader struct {
	kernel  *kernel
	process *process
}

func (r counterReader) Open() (traffic.Counter, error) { return r, nil }

func (counterReader) Close() {}

func (counterReader) ConntrackFill() (entries, limit int) { return 0, 0 }

func (counterReader) ConntrackLosses() (insertFailed, dropped uint64, err error) { return 0, 0, nil }

func (r counterReader) Totals() (text string) {
	r.process.waitWhileFrozen()
	r.process.locked(func() { text = strconv.Itoa(r.kernel.counters.requests) })
	return text
}

func (r counterReader) Services() (map[model.Frontend]ipvs.Counters, error) {
	services := map[model.Frontend]ipvs.Counters{}
	r.process.locked(func() {
		for at, b := range r.kernel.counters.backends {
			sum := services[ipvs.Key(at.service)]
			services[ipvs.Key(at.service)] = sum.Plus(b.Counters)
		}
	})
	return services, nil
}

func (r counterReader) Backends(f model.Frontend) (map[netip.AddrPort]ipvs.BackendCounters, error) {
	service, _, err := r.kernel.ipvs.VirtualService(f)
	backends := map[netip.AddrPort]ipvs.BackendCounters{}
	r.process.locked(func() {
		for _, b := range service.Backends {
			backends[b.Addr] = r.kernel.counters.backends[backendKey{f, b.Addr}].read()
		}
	})
	return backends, err
}

func (r counterReader) Conntrack(vips []netip.Addr) (entries []model.ConntrackEntry, all bool, err error) {
	r.process.locked(func() {
		var lists [][]flow
		count := 0
		for at, b := range r.kernel.counters.backends {
			if flows := b.recentFlows(); slices.Contains(vips, at.service.Addr) {
				lists, count = append(lists, flows), count+len(flows)
			}
		}
		entries = slices.Grow(entries, count) // growing it step by step takes a tenth of a story's time
		for _, flows := range lists {
			for i := range flows {
				entries = append(entries, flows[i].ConntrackEntry)
			}
		}
	})
	return entries, true, nil
}

func (r counterReader) Unestablished() (connections []ipvs.Connection, err error) {
	r.process.locked(func() {
		for _, b := range r.kernel.counters.backends {
			for _, f := range b.recentFlows() {
				if f.To.Proto == model.TCP && !f.Replied {
					connections = append(connections, ipvs.Connection{Client: f.Client, To: f.To, Backend: f.Server})
				}
			}
		}
	})
	return connections, nil
}
