package scripts

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"
)

const (
	// foreignHostMAC belongs to the host outside the cluster.
	foreignHostMAC = "02:00:00:00:00:99"
	routerMAC      = "02:00:00:00:00:fe"
	switchMAC      = "02:aa:00:00:00:01"
	// trackEvery is the default of Cisco's IP device tracking.
	trackEvery = 30 * time.Second
)

// networkSwitch is the switch of all links. README.md describes its habits. The world's mu guards it.
type networkSwitch struct {
	behaviors  []string
	secondLeaf []string // MAC addresses
	trackedAt  time.Time
	// macTable has the MAC address that has claimed each IP address last, and changes counts how often that was a new one.
	macTable   map[netip.Addr]string
	macChanges map[netip.Addr]int
}

func newNetworkSwitch() networkSwitch {
	return networkSwitch{macTable: map[netip.Addr]string{}, macChanges: map[netip.Addr]int{}}
}

func (s *networkSwitch) hasBehavior(habit string) bool { return slices.Contains(s.behaviors, habit) }

func (s *networkSwitch) learn(addr netip.Addr, mac string) {
	if known := s.macTable[addr]; known != "" && known != mac {
		s.macChanges[addr]++
	}
	s.macTable[addr] = mac
}

// forwardsTo reports whether a frame comes to the port of a host.
func (s *networkSwitch) forwardsTo(f frame, mac string) bool {
	if f.to != broadcastMAC {
		return f.to == mac
	}
	sameLeaf := slices.Contains(s.secondLeaf, f.from) == slices.Contains(s.secondLeaf, mac)
	suppressed := f.isProbe() || f.overrides
	return f.from != mac && (sameLeaf || !suppressed)
}

// cachedAnswer returns the MAC address with which the switch answers in the place of a host (RFC 9161), or "".
func (s *networkSwitch) cachedAnswer(f frame) string {
	asksAll := f.isRequest && f.to == broadcastMAC
	if !s.hasBehavior("caches") || !asksAll || s.macTable[f.addr] == f.from {
		return ""
	}
	return s.macTable[f.addr]
}

// arpMeter counts the ARP packets of a port, as ARP inspection does.
type arpMeter struct {
	lastSecond []time.Time
	peak       int
	peakAt     time.Time
}

func (m *arpMeter) count() {
	m.lastSecond = slices.DeleteFunc(m.lastSecond, func(at time.Time) bool { return time.Since(at) >= time.Second })
	m.lastSecond = append(m.lastSecond, time.Now())
	if len(m.lastSecond) > m.peak {
		m.peak, m.peakAt = len(m.lastSecond), time.Now()
	}
}

// sendFrame is the packet socket of a speaker.
func (p *speakerProcess) sendFrame(link string, data []byte) {
	p.locked(func() {
		if !p.frozen && !p.dead {
			p.node.transmit(parseFrame(link, data))
		}
	})
}

// transmit sends a frame of the node's speaker or kernel. The caller holds mu, as for all that follows from it.
func (n *node) transmit(f frame) {
	if !n.sendsOn(f.link) {
		return
	}
	if f.addr.Is4() {
		n.arpSent.count()
	}
	n.switchFrame(f)
}

// switchFrame handles a frame that a host has sent.
func (w *world) switchFrame(f frame) {
	if f.isProbe() && w.lanSwitch.hasBehavior("drops-probes") {
		return
	}
	if mac := w.lanSwitch.cachedAnswer(f); mac != "" {
		w.answerAtPort(f, mac)
		return
	}
	w.deliver(f)
	if !f.isRequest {
		w.lanSwitch.learn(f.addr, f.from)
		return
	}
	if w.foreignAddresses[f.addr] && w.lanSwitch.forwardsTo(f, foreignHostMAC) {
		w.answerAsForeignHost(f)
	}
	routerAnswers := f.addr == routerAddress || w.lanSwitch.hasBehavior("proxy-arp")
	if routerAnswers && !w.router.down && w.lanSwitch.forwardsTo(f, routerMAC) {
		w.deliverAfterDelay(func() { w.answerAtPort(f, routerMAC) })
	}
}

// answerAsForeignHost answers for the host outside the cluster. On Wi-Fi its access point answers broadcasts while it sleeps.
func (w *world) answerAsForeignHost(question frame) {
	answer := func() { w.switchFrame(question.reply(foreignHostMAC)) }
	if w.lanSwitch.hasBehavior("wifi") && question.to != broadcastMAC {
		time.AfterFunc(300*time.Millisecond, func() { w.locked(answer) })
		return
	}
	w.deliverAfterDelay(answer)
}

// answerAtPort gives an answer only to the node that has asked.
func (w *world) answerAtPort(question frame, mac string) {
	for _, n := range w.nodes {
		if n.mac == question.from {
			w.deliverAfterDelay(func() { n.receive(question.reply(mac)) })
		}
	}
}

// deliver passes a frame on. The client follows the last announcement on any leaf, as a gateway does.
func (w *world) deliver(f frame) {
	if f.overrides && f.to == broadcastMAC {
		w.deliverAfterDelay(func() { w.client.learn(f.addr, f.from) })
	}
	for _, n := range w.nodes {
		if w.lanSwitch.forwardsTo(f, n.mac) {
			w.deliverAfterDelay(func() { n.receive(f) })
		}
	}
}

// receive gives a frame to the speaker and to the kernel.
func (n *node) receive(f frame) {
	if !n.receivesOn(f.link) {
		return
	}
	listens := n.speaker != nil && !n.speaker.dead && !n.speaker.frozen
	filtered := f.addr.Is6() && f.isRequest && !f.isProbe()
	if listens && !filtered {
		n.speaker.announcer.Hear(f.link, f.data)
	}
	if f.isRequest && (n.answersARPFor(f.addr) || slices.Contains(n.addresses, f.addr)) {
		n.transmit(f.reply(n.mac))
	}
}

// trackDevices sends a unicast probe for each address in the switch's table, when that is due.
func (w *world) trackDevices() {
	if !w.lanSwitch.hasBehavior("tracks") || time.Since(w.lanSwitch.trackedAt) < trackEvery || len(w.lanSwitch.macTable) == 0 {
		return
	}
	w.lanSwitch.trackedAt = time.Now()
	for addr, mac := range w.lanSwitch.macTable {
		probe := frame{link: w.linkOf(addr), from: switchMAC, to: mac, isRequest: true, addr: addr, requesterIP: netip.IPv6Unspecified()}
		if addr.Is4() {
			probe.requesterIP = netip.IPv4Unspecified()
		}
		w.deliver(probe.encoded())
	}
}

func (p *scriptRun) switchCommands() map[string]command {
	return map[string]command{
		"switch":      silentCommand("[BEHAVIOR...]", p.setSwitchBehaviors),
		"leaf":        silentCommand("[NODE...]", p.setSecondLeaf),
		"announced":   p.nodeFieldCommand(" ADDRESS", func(n *node, args []string) { p.lanSwitch.learn(netip.MustParseAddr(args[0]), n.mac) }),
		"arp-rate":    {"[MAX]", p.checkARPRates},
		"mac-changes": silentCommand("ADDRESS COUNT", p.checkMACChanges),
	}
}

func (p *scriptRun) setSwitchBehaviors(habits []string) (err error) {
	for _, habit := range habits {
		err = errors.Join(err, checkOneOf(habit, "drops-probes", "caches", "proxy-arp", "tracks", "wifi"))
	}
	p.locked(func() { p.lanSwitch.behaviors = habits })
	return err
}

// setSecondLeaf also takes nodes that boot later.
func (p *scriptRun) setSecondLeaf(names []string) error {
	var macs []string
	for _, name := range names {
		n, err := newNode(p.world, name)
		if err != nil {
			return err
		}
		macs = append(macs, n.mac)
	}
	p.locked(func() { p.lanSwitch.secondLeaf = macs })
	return nil
}

func (p *scriptRun) checkARPRates(args []string) (peaks string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.nodes {
		line := fmt.Sprintf("%s sent %d ARP packets in the second until %s", n.name, n.arpSent.peak, n.arpSent.peakAt.Format("04:05.00"))
		if len(args) > 0 && n.arpSent.peak > must(strconv.Atoi(args[0])) {
			err = errors.Join(err, errors.New(line))
		}
		peaks += line + "\n"
		n.arpSent.peak = 0
	}
	return peaks, err
}

func (p *scriptRun) checkMACChanges(args []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	addr := netip.MustParseAddr(args[0])
	changes := p.lanSwitch.macChanges[addr]
	delete(p.lanSwitch.macChanges, addr)
	if strconv.Itoa(changes) != args[1] {
		return fmt.Errorf("the MAC address has changed %d times", changes)
	}
	return nil
}
