package layer2

import (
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

func (m macAddr) String() string { return net.HardwareAddr(m[:]).String() }

// claimKey identifies an address claim: an ARP or NDP packet in which another host uses or probes an address.
// Repetitions of a packet have the same key.
type claimKey struct {
	binding model.Binding
	mac     macAddr
	isProbe bool
}

func (key claimKey) toAddressClaim(at time.Time) model.AddressClaim {
	return model.AddressClaim{
		Addr: key.binding.Addr, Interface: key.binding.Interface, MAC: key.mac.String(),
		Probing: key.isProbe,
		At:      at,
	}
}

// maxPendingClaims bounds the address claims that wait for the goroutine of Run. A host that sends packets with made-up
// addresses must not use up memory.
const maxPendingClaims = 1 << 16

// claimMonitor collects the address claims (ARP and NDP packets of other hosts) for the addresses that are being announced
// or probed. The reader goroutines of all sockets share it.
type claimMonitor struct {
	wakeUp func()

	mu            sync.RWMutex
	watchCounts   map[model.Binding]int // reference count of each monitored binding
	pendingClaims map[claimKey]time.Time
	// watchAllUntil is the end of a period in which the monitor collects other hosts' announcements and probes for any
	// address. At other times, it collects them only for the addresses in the map watched.
	watchAllUntil time.Time
}

func newClaimMonitor(wakeUp func()) *claimMonitor {
	return &claimMonitor{
		wakeUp: wakeUp, watchCounts: map[model.Binding]int{}, pendingClaims: map[claimKey]time.Time{},
	}
}

func (m *claimMonitor) watch(bindings []model.Binding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range bindings {
		m.watchCounts[b]++
	}
}

func (m *claimMonitor) unwatch(bindings []model.Binding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, b := range bindings {
		m.watchCounts[b]--
		if m.watchCounts[b] <= 0 {
			delete(m.watchCounts, b)
		}
	}
}

// watchAllDuration is how long the monitor collects packets about all addresses after a call of watchAllBriefly. The
// time must cover the first two announcements of a node that takes over a VIP, which are BurstInterval apart. With a
// longer time, the monitor would process more packets about unrelated addresses.
const watchAllDuration = 2 * time.Second

// watchAllBriefly makes the monitor collect other hosts' announcements and probes for any address, not just the monitored
// ones, for the duration watchAllDuration. That helps a standby node in two ways. If it sees another node announce VIPs, it
// does not have to probe them. If it sees another standby's probe, it knows that the network delivers probes.
func (m *claimMonitor) watchAllBriefly() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watchAllUntil = time.Now().Add(watchAllDuration)
}

// isAnnouncement reports whether a frame is a gratuitous ARP, or a neighbor advertisement with the Override flag. It
// does not check the frame's length, so call it only for frames that the function claimedOrProbedAddr has accepted.
func isAnnouncement(frame []byte) bool {
	if isARP(frame) {
		return [4]byte(frame[atARPSender:]) == [4]byte(frame[atARPTarget:])
	}
	const atFlags, override = atICMP + 4, 0x20 // RFC 4861, section 4.4
	return frame[atICMP] == advertisementType && frame[atFlags]&override != 0
}

// isProbe reports whether a frame is an ARP or NDP probe, which is a request from the unspecified address. Call it only
// for frames whose length the function claimedOrProbedAddr has checked. For NDP, isProbe does not look at the source address,
// because the socket filter lets only solicitations from the unspecified address through.
func isProbe(frame []byte) bool {
	if isARP(frame) {
		return [4]byte(frame[atARPSender:]) == [4]byte{}
	}
	return frame[atICMP] == solicitationType
}

// handleFrame handles a frame that arrived on an interface. On a busy LAN most frames are about addresses that are not
// monitored, and cost only a map lookup.
func (m *claimMonitor) handleFrame(name string, frame []byte) {
	addr, ok := claimedOrProbedAddr(frame)
	if !ok {
		return
	}
	b := model.Binding{Addr: addr, Interface: name}
	canOverhear := isAnnouncement(frame) || isProbe(frame)
	m.mu.RLock()
	watched := m.watchCounts[b] > 0 || (canOverhear && time.Now().Before(m.watchAllUntil))
	m.mu.RUnlock()
	if !watched {
		return
	}
	mac, probing := parseSender(frame)
	m.queueClaim(claimKey{binding: b, mac: mac, isProbe: probing})
}

// queueClaim queues an address claim, and wakes the goroutine of Run to process it.
func (m *claimMonitor) queueClaim(key claimKey) {
	m.mu.Lock()
	if len(m.pendingClaims) < maxPendingClaims {
		m.pendingClaims[key] = time.Now()
	}
	m.mu.Unlock()
	m.wakeUp()
}

// takePendingClaims returns the address claims since the last call.
func (m *claimMonitor) takePendingClaims() map[claimKey]time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.pendingClaims) == 0 {
		return nil
	}
	pending := m.pendingClaims
	m.pendingClaims = map[claimKey]time.Time{}
	return pending
}

// claimedOrProbedAddr returns the IP address that a frame is about: the address that the sender claims or, for a probe, the
// address that it asks for. The frame must have passed arpFilter or ndpFilter.
func claimedOrProbedAddr(frame []byte) (netip.Addr, bool) {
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

// parseSender returns the MAC address that neighbours would learn from a frame, and whether the
// sender only probes for the address.
func parseSender(frame []byte) (mac macAddr, probing bool) {
	if isARP(frame) {
		return macAddr(frame[atARPSenderHW:]), isProbe(frame)
	}

	mac = macAddr(frame[len(broadcast):])
	if isProbe(frame) {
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

// claimReportInterval is the minimum time between two reports (calls of Config.Seen) that the same host uses the same
// address. probeReportInterval applies instead if the host only probes the address. A standby node regularly probes the
// node that holds a VIP. Each of those probes must be reported, so probeReportInterval must be shorter than the time
// between them.
const claimReportInterval, probeReportInterval = time.Second, 500 * time.Millisecond

// processClaims reports new address claims to Config.Seen, and ends the probe sessions whose time is over.
func (a *Announcer) processClaims() {
	now := time.Now()
	a.readPendingFrames(now)

	maps.DeleteFunc(a.claimReportedAt, func(key claimKey, at time.Time) bool {
		if key.isProbe {
			return now.Sub(at) >= probeReportInterval
		}
		return now.Sub(at) >= claimReportInterval
	})

	pending := a.claimMonitor.takePendingClaims()
	maps.DeleteFunc(pending, func(key claimKey, _ time.Time) bool { return a.ignoresMAC(key.mac.String()) })
	a.dispatchClaims(pending)
	for key, at := range pending {
		if _, reported := a.claimReportedAt[key]; !reported {
			a.claimReportedAt[key] = now
			a.onClaim(key.toAddressClaim(at))
		}
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.finishSessions(now)
}

// readPendingFrames reads the frames that are still in the sockets if a probe session is about to end, so that the session does
// not miss an answer that has already arrived.
func (a *Announcer) readPendingFrames(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.ContainsFunc(a.probeSessions, func(s *probeSession) bool { return s.isFinished(now) }) {
		a.transport.readPendingFrames()
	}
}

// dispatchClaims passes the received address claims (other hosts' ARP and NDP packets) to the running probe sessions.
// Where Config.AnswersProbes says so, it also answers ARP probes for the announced addresses. It removes two kinds of
// claims from the map pending, so that they are not reported to Config.Seen: this host's own packets, and answers that
// a probe session has not confirmed yet.
func (a *Announcer) dispatchClaims(pending map[claimKey]time.Time) {
	if len(pending) == 0 {
		return
	}

	foreign := map[macAddr]bool{}
	// Call isForeignMAC before locking a.mu, because the callback takes the speaker's locks.
	for key := range pending {
		foreign[key.mac] = a.isForeignMAC(key.mac.String())
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(pending, func(key claimKey, _ time.Time) bool {
		return a.transport.isOwnMAC(key.mac)
	})

	for key, at := range pending {
		isOurs := a.schedule.entries[key.binding] != nil
		for _, s := range a.probeSessions {
			if !isOurs && s.needsConfirmation(key) {
				delete(pending, key)
			}
			s.recordClaim(key, at, foreign[key.mac])
		}

		asksForOurs := isOurs && key.isProbe && key.binding.Addr.Is4()
		if asksForOurs && a.answersProbes != nil && a.answersProbes(key.binding.Addr) {
			_ = a.transport.answerProbe(key.binding, key.mac, a.mayAnnounce) // on an error, the other host repeats its probe
		}
	}
}
