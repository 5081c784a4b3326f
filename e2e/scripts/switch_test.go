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
	// strangerMAC belongs to the host outside the cluster.
	strangerMAC = "02:00:00:00:00:99"
	routerMAC   = "02:00:00:00:00:fe"
	switchMAC   = "02:aa:00:00:00:01"
	// trackEvery is the default of Cisco's IP device tracking.
	trackEvery = 30 * time.Second
)

// fabric is the switch of all links. README.md describes its habits. The world's mu guards it.
type fabric struct {
	habits     []string
	secondLeaf []string // MAC addresses
	trackedAt  time.Time
	// table has the MAC address that has claimed each IP address last, and changes counts how often that was a new one.
	table   map[netip.Addr]string
	changes map[netip.Addr]int
}

func newFabric() fabric { return fabric{table: map[netip.Addr]string{}, changes: map[netip.Addr]int{}} }

func (s *fabric) does(habit string) bool { return slices.Contains(s.habits, habit) }

func (s *fabric) learn(addr netip.Addr, mac string) {
	if known := s.table[addr]; known != "" && known != mac {
		s.changes[addr]++
	}
	s.table[addr] = mac
}

// passes reports whether a frame comes to the port of a host.
func (s *fabric) passes(f frame, mac string) bool {
	if f.to != everybody {
		return f.to == mac
	}
	sameLeaf := slices.Contains(s.secondLeaf, f.from) == slices.Contains(s.secondLeaf, mac)
	suppressed := f.isProbe() || f.overrides
	return f.from != mac && (sameLeaf || !suppressed)
}

// cachedAnswer returns the MAC address with which the switch answers in the place of a host (RFC 9161), or "".
func (s *fabric) cachedAnswer(f frame) string {
	asksAll := f.question && f.to == everybody
	if !s.does("caches") || !asksAll || s.table[f.addr] == f.from {
		return ""
	}
	return s.table[f.addr]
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
func (p *program) sendFrame(link string, data []byte) {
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
	if f.isProbe() && w.fabric.does("drops-probes") {
		return
	}
	if mac := w.fabric.cachedAnswer(f); mac != "" {
		w.answerAtPort(f, mac)
		return
	}
	w.deliver(f)
	if !f.question {
		w.fabric.learn(f.addr, f.from)
		return
	}
	if w.strangers[f.addr] && w.fabric.passes(f, strangerMAC) {
		w.answerAsStranger(f)
	}
	routerAnswers := f.addr == routerAddress || w.fabric.does("proxy-arp")
	if routerAnswers && !w.router.down && w.fabric.passes(f, routerMAC) {
		w.carry(func() { w.answerAtPort(f, routerMAC) })
	}
}

// answerAsStranger answers for the host outside the cluster. On Wi-Fi its access point answers broadcasts while it sleeps.
func (w *world) answerAsStranger(question frame) {
	answer := func() { w.switchFrame(question.answer(strangerMAC)) }
	if w.fabric.does("wifi") && question.to != everybody {
		time.AfterFunc(300*time.Millisecond, func() { w.locked(answer) })
		return
	}
	w.carry(answer)
}

// answerAtPort gives an answer only to the node that has asked.
func (w *world) answerAtPort(question frame, mac string) {
	for _, n := range w.nodes {
		if n.mac == question.from {
			w.carry(func() { n.receive(question.answer(mac)) })
		}
	}
}

// deliver passes a frame on. The client follows the last announcement on any leaf, as a gateway does.
func (w *world) deliver(f frame) {
	if f.overrides && f.to == everybody {
		w.carry(func() { w.client.learn(f.addr, f.from) })
	}
	for _, n := range w.nodes {
		if w.fabric.passes(f, n.mac) {
			w.carry(func() { n.receive(f) })
		}
	}
}

// receive gives a frame to the speaker and to the kernel.
func (n *node) receive(f frame) {
	if !n.receivesOn(f.link) {
		return
	}
	listens := n.speaker != nil && !n.speaker.dead && !n.speaker.frozen
	filtered := f.addr.Is6() && f.question && !f.isProbe()
	if listens && !filtered {
		n.speaker.announcer.Hear(f.link, f.data)
	}
	if f.question && (n.has(f.addr) || slices.Contains(n.own, f.addr)) {
		n.transmit(f.answer(n.mac))
	}
}

// trackDevices sends a unicast probe for each address in the switch's table, when that is due.
func (w *world) trackDevices() {
	if !w.fabric.does("tracks") || time.Since(w.fabric.trackedAt) < trackEvery || len(w.fabric.table) == 0 {
		return
	}
	w.fabric.trackedAt = time.Now()
	for addr, mac := range w.fabric.table {
		probe := frame{link: w.linkOf(addr), from: switchMAC, to: mac, question: true, addr: addr, asker: netip.IPv6Unspecified()}
		if addr.Is4() {
			probe.asker = netip.IPv4Unspecified()
		}
		w.deliver(probe.encoded())
	}
}

func (p *play) switchCommands() map[string]command {
	return map[string]command{
		"switch":      silently("[HABIT...]", p.setHabits),
		"leaf":        silently("[NODE...]", p.setSecondLeaf),
		"announced":   p.altering(" ADDRESS", func(n *node, args []string) { p.fabric.learn(netip.MustParseAddr(args[0]), n.mac) }),
		"arp-rate":    {"[MOST]", p.takeARPRates},
		"mac-changes": silently("ADDRESS COUNT", p.takeMACChanges),
	}
}

func (p *play) setHabits(habits []string) (err error) {
	for _, habit := range habits {
		err = errors.Join(err, oneOf(habit, "drops-probes", "caches", "proxy-arp", "tracks", "wifi"))
	}
	p.locked(func() { p.fabric.habits = habits })
	return err
}

// setSecondLeaf also takes nodes that boot later.
func (p *play) setSecondLeaf(names []string) error {
	var macs []string
	for _, name := range names {
		n, err := newNode(p.world, name)
		if err != nil {
			return err
		}
		macs = append(macs, n.mac)
	}
	p.locked(func() { p.fabric.secondLeaf = macs })
	return nil
}

func (p *play) takeARPRates(args []string) (peaks string, err error) {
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

func (p *play) takeMACChanges(args []string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	addr := netip.MustParseAddr(args[0])
	changes := p.fabric.changes[addr]
	delete(p.fabric.changes, addr)
	if strconv.Itoa(changes) != args[1] {
		return fmt.Errorf("the MAC address has changed %d times", changes)
	}
	return nil
}
