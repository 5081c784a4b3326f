package layer2

import (
	"bytes"
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// macAddr is an Ethernet address that can be compared and used as a map key.
type macAddr [6]byte

func (h macAddr) String() string { return net.HardwareAddr(h[:]).String() }

// sightingKey identifies a sighting, regardless of its time.
type sightingKey struct {
	binding model.Binding
	mac     macAddr
	asking  bool
}

func (h sightingKey) sighting(at time.Time) model.AddressClaim {
	return model.AddressClaim{
		Addr: h.binding.Addr, Interface: h.binding.Interface, MAC: h.mac.String(),
		Probing: h.asking,
		At:      at,
	}
}

// maxPending bounds the sightings that wait for the goroutine of Run. A host that sends packets
// with made-up addresses must not use up memory.
const maxPending = 1 << 16

// monitor collects sightings of watched addresses. All listening goroutines share it.
type monitor struct {
	wakeUp func()

	mu      sync.RWMutex
	watched map[model.Binding]int // how many callers watch the binding
	pending map[sightingKey]time.Time
}

func newMonitor(wakeUp func()) *monitor {
	return &monitor{
		wakeUp: wakeUp, watched: map[model.Binding]int{}, pending: map[sightingKey]time.Time{},
	}
}

func (m *monitor) watch(bindings []model.Binding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range bindings {
		m.watched[b]++
	}
}

func (m *monitor) unwatch(bindings []model.Binding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range bindings {
		m.watched[b]--
		if m.watched[b] <= 0 {
			delete(m.watched, b)
		}
	}
}

// receive handles a frame that arrived on an interface. On a busy LAN most frames concern
// unwatched addresses and cost only a map lookup.
func (m *monitor) receive(name string, frame []byte) {
	addr, ok := subjectAddr(frame)
	if !ok {
		return
	}
	b := model.Binding{Addr: addr, Interface: name}
	m.mu.RLock()
	watched := m.watched[b] > 0
	m.mu.RUnlock()
	if !watched {
		return
	}
	mac, asking := senderOf(frame)
	m.note(sightingKey{binding: b, mac: mac, asking: asking})
}

// note keeps a sighting of a watched address for the goroutine of Run.
func (m *monitor) note(key sightingKey) {
	m.mu.Lock()
	if m.watched[key.binding] > 0 && len(m.pending) < maxPending {
		m.pending[key] = time.Now()
	}
	m.mu.Unlock()
	m.wakeUp()
}

// takePending returns the sightings since the last call.
func (m *monitor) takePending() map[sightingKey]time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.pending) == 0 {
		return nil
	}
	pending := m.pending
	m.pending = map[sightingKey]time.Time{}
	return pending
}

// subjectAddr returns the address that a frame is about: the address of the sender or, for a
// probe, the address that the sender asks for. The frame has passed a filter.
func subjectAddr(frame []byte) (netip.Addr, bool) {
	switch {
	case isARP(frame) && len(frame) >= arpLen:
		addr := netip.AddrFrom4([4]byte(frame[atARPSender:]))
		if addr.IsUnspecified() &&
			binary.BigEndian.Uint16(frame[atARPOp:]) == uint16(arp.OperationRequest) {
			addr = netip.AddrFrom4([4]byte(frame[atARPTarget:]))
		}
		return addr, true
	case !isARP(frame) && len(frame) >= ndpLen:
		return netip.AddrFrom16([16]byte(frame[atTarget:])), true
	default:
		return netip.Addr{}, false
	}
}

func isARP(frame []byte) bool {
	return len(frame) >= headerLen &&
		binary.BigEndian.Uint16(frame[2*len(broadcast):]) == unix.ETH_P_ARP
}

// senderOf returns the MAC address that neighbours would learn from a frame, and whether the
// sender only probes for the address.
func senderOf(frame []byte) (mac macAddr, asking bool) {
	if isARP(frame) {
		return macAddr(frame[atARPSenderHW:]),
			bytes.Equal(frame[atARPSender:atARPSender+4], make([]byte, 4))
	}
	mac = macAddr(frame[len(broadcast):])
	if frame[atICMP] == solicitationType {
		return mac, true
	}
	message, err := ndp.ParseMessage(frame[atICMP:])
	na, ok := message.(*ndp.NeighborAdvertisement)
	if err != nil || !ok {
		return mac, false
	}
	for _, option := range na.Options {
		if lla, ok := option.(*ndp.LinkLayerAddress); ok && lla.Direction == ndp.Target &&
			len(lla.Addr) == len(mac) {
			mac = macAddr(lla.Addr)
		}
	}
	return mac, false
}

// sightingInterval is the minimum time between two calls of Config.Seen for the same host and
// address.
const sightingInterval = time.Second

// processSightings reports new sightings to Config.Seen, and ends the probe sessions whose time is
// over.
func (a *Announcer) processSightings() {
	now := time.Now()
	a.catchUp(now)
	maps.DeleteFunc(a.reported, func(_ sightingKey, at time.Time) bool {
		return now.Sub(at) >= sightingInterval
	})
	pending := a.monitor.takePending()
	a.dispatch(pending)
	for h, at := range pending {
		if _, told := a.reported[h]; !told {
			a.reported[h] = now
			a.seen(h.sighting(at))
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.finishSessions(now)
}

// catchUp makes sure that the sightings include all answers to a probe that ends now.
func (a *Announcer) catchUp(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.ContainsFunc(a.sessions, func(s *probeSession) bool { return s.isOver(now) }) {
		a.link.catchUp()
	}
}

// dispatch removes this host's own packets from the sightings, hands the rest to the probe
// sessions, and answers probes for announced addresses.
func (a *Announcer) dispatch(pending map[sightingKey]time.Time) {
	if len(pending) == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(pending, func(h sightingKey, _ time.Time) bool {
		return a.link.isOwnMAC(h.mac)
	})
	for h, at := range pending {
		for _, s := range a.sessions {
			s.receive(h, at)
		}
		if h.asking && h.binding.Addr.Is4() && a.schedule.entries[h.binding] != nil {
			// The kernel answers ARP probes for its own addresses, but not for addresses that it
			// answers by proxy ARP, as an isolated datapath does (net/ipv4/arp.c, arp_process).
			// For IPv6 the kernel answers both (net/ipv6/ndisc.c). A second answer does no harm.
			// An answer that cannot be sent is not retried, because the prober sends several
			// probes.
			_ = a.link.answerProbe(h.binding, h.mac, a.allowed)
		}
	}
}
