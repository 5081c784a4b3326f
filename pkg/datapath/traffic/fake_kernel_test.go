package traffic

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// exchange is one connection as the kernel counts it. Packets are given by their bytes beyond the bare headers.
type exchange struct {
	in, out []uint64
	active  bool
	// progress is the state of the connection's conntrack entry. With ProgressOther no entry is created.
	progress model.Progress
	ending   model.Ending
	// isOld says that the connection began long ago.
	isOld bool
}

var (
	request     = exchange{in: []uint64{20, 12, 90, 12}, out: []uint64{20, 200, 12}, progress: model.ProgressCompleted}
	keptOpen    = exchange{in: []uint64{20, 12}, out: []uint64{20}, active: true, progress: model.ProgressCompleted}
	oldStream   = exchange{in: []uint64{12}, out: []uint64{1400}, isOld: true}
	refused     = exchange{in: []uint64{20}, out: []uint64{0}}
	dropped     = exchange{in: []uint64{20, 20}, active: true, progress: model.ProgressUnanswered}
	unroutable  = exchange{in: []uint64{20}, active: true}
	rejected    = exchange{in: []uint64{20}, out: []uint64{48}, active: true, progress: model.ProgressUnanswered}
	replyIsLost = exchange{in: []uint64{20, 20}, out: []uint64{20, 20, 20}, active: true, progress: model.ProgressHalfOpen}
	spoofed     = exchange{in: []uint64{20}, out: []uint64{20, 20, 20}, active: true, progress: model.ProgressHalfOpen}
	scanned     = exchange{in: []uint64{4, 4}, out: []uint64{4, 4}, active: true, progress: model.ProgressHalfOpen}
	abandoned   = exchange{in: []uint64{20, 12, 90, 12}, out: []uint64{20, 12, 12}, progress: model.ProgressCompleted, ending: model.ClosedByClient}
	monitored   = exchange{in: []uint64{20, 12, 0}, out: []uint64{20}, progress: model.ProgressCompleted, ending: model.ClosedByReset}
)

const conntrackLimit = 1 << 20

// fakeKernel has one port with two backends.
type fakeKernel struct {
	port     Port
	backends map[netip.AddrPort]ipvs.BackendCounters
	entries  []model.ConntrackEntry
	packets  uint64
	fill     int
	losses   uint64
	// conntrackTooLarge says that conntrack is too large to be read whole.
	conntrackTooLarge bool
	unestablished     []ipvs.Connection
	now               time.Time
	watcher           *Watcher
}

func newFakeKernel(frontend model.Frontend) *fakeKernel {
	other := netip.AddrPortFrom(pod.Addr().Next(), pod.Port())
	service := model.VirtualService{Frontend: frontend, Backends: []model.Backend{{Addr: pod, Weight: 1}, {Addr: other, Weight: 1}}}
	k := &fakeKernel{
		port: Port{Held: true, VirtualServices: []model.VirtualService{service}}, now: time.Unix(0, 0),
		backends: map[netip.AddrPort]ipvs.BackendCounters{pod: {}, other: {}},
	}
	k.watcher = NewWatcher(k, func() []Port { return []Port{k.port} })
	return k
}

func (k *fakeKernel) backend(i int) *model.Backend { return &k.port.VirtualServices[0].Backends[i] }

func (k *fakeKernel) count(backend netip.AddrPort, e exchange) {
	headers := uint64(40)
	if k.port.Frontend().Addr.Is6() {
		headers = 60
	}
	c := k.backends[backend]
	for _, size := range e.in {
		k.packets++
		c.PacketsIn++
		c.BytesIn += headers + size
	}
	for _, size := range e.out {
		c.PacketsOut++
		c.BytesOut += headers + size
	}
	if !e.isOld {
		c.Connections++
	}
	if e.active {
		c.Active++
	}
	c.Inactive = c.Connections - c.Active
	k.backends[backend] = c
	if e.progress != model.ProgressOther {
		k.entries = append(k.entries, model.ConntrackEntry{
			Client: netip.AddrPortFrom(netip.MustParseAddr("203.0.113.1"), uint16(k.packets)), To: k.port.Frontend(),
			Server: backend.Addr(), Progress: e.progress, Ending: e.ending, SecondsLeft: 120, Replied: e.progress != model.ProgressUnanswered,
		})
	}
}

// observeInterval ends an interval in which the first backend has had some exchanges.
func (k *fakeKernel) observeInterval(exchanges ...exchange) Observation {
	for _, e := range exchanges {
		k.count(pod, e)
	}
	k.now = k.now.Add(window)
	seen, _ := k.watcher.Look(k.now) // the fake has no errors
	for i := range k.entries {
		k.entries[i].SecondsLeft -= uint32(window.Seconds())
	}
	if len(seen) == 0 {
		return Observation{}
	}
	return seen[0]
}

func (k *fakeKernel) Open() (Counter, error) { return k, nil }

func (k *fakeKernel) Unestablished() ([]ipvs.Connection, error) { return k.unestablished, nil }

func (k *fakeKernel) Close() {}

func (k *fakeKernel) Totals() string { return fmt.Sprint(k.packets) }

func (k *fakeKernel) Services() (map[model.Frontend]ipvs.Counters, error) {
	return map[model.Frontend]ipvs.Counters{ipvs.Key(k.port.VirtualServices[0].Frontend): {PacketsIn: k.packets}}, nil
}

func (k *fakeKernel) Backends(model.Frontend) (map[netip.AddrPort]ipvs.BackendCounters, error) {
	return k.backends, nil
}

func (k *fakeKernel) Conntrack([]netip.Addr) ([]model.ConntrackEntry, bool, error) {
	return k.entries, !k.conntrackTooLarge, nil
}

func (k *fakeKernel) ConntrackFill() (entries, limit int) { return k.fill, conntrackLimit }

func (k *fakeKernel) ConntrackLosses() (insertFailed, dropped uint64, err error) {
	return k.losses, k.losses, nil
}
