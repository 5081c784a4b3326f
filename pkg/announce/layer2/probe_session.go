package layer2

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// question is one ARP request or neighbor solicitation that asks which host has an address.
type question struct {
	model.Binding
	// to is the MAC address for a unicast. With the zero value, the packet goes to all hosts.
	to macAddr
	// ordinary selects a normal request from this host's own IP address. Otherwise the packet is a probe from the
	// unspecified address, which a switch with ARP inspection may drop.
	ordinary bool
}

// probeSession is the state of one call of Probe or Search. It sends probeCount rounds of ARP or NDP requests, and
// further rounds if a late answer has to be confirmed.
type probeSession struct {
	bindings []model.Binding
	targets  map[model.Binding]*target
	// sparing is true if the session sends fewer packets for the addresses whose holder is unknown. It probes all of
	// them in the first round, but at most one of them in each later round. The method Search sets it.
	sparing bool
	fast    bool // halves the waits between rounds (Config.FastSearch)
	round   int
	queue   []question // the packets of the current round that have not been sent yet
	nextAt  time.Time
	found   map[netip.Addr]model.AddressClaim
	failed  model.Failures
	err     error
	done    chan struct{}
}

// target is the state of one address that a probeSession probes.
type target struct {
	holder *holder  // the node that is expected to have the address, or nil if unknown
	last   question // the last packet sent for the address, or zero if there was none
	// successors are the nodes that may have taken the address from the holder. Each round after the first asks one.
	successors []macAddr
	// unconfirmed is the MAC address in an answer to a broadcast, which a switch may have sent from its cache. unicasts
	// counts the requests sent directly to that MAC address to confirm the answer.
	unconfirmed macAddr
	unicasts    int
	// confirmBy is the time by which the host with the MAC address in the field unconfirmed must answer a unicast
	// request. It is set only for hosts outside the cluster.
	confirmBy time.Time
}

// holder is a node that is expected to have some of the addresses that a session probes. If the node is down, none of
// its addresses answers, so each round of probes asks for only one of them as a sample. As soon as any host answers for
// one of these addresses, the session probes all of them.
type holder struct {
	holderKey
	bindings []model.Binding
	// doubted is true if an answer with the holder's MAC address has arrived that a switch may have sent from its
	// cache. lives is true if an answer has arrived that certainly came from the holder itself.
	doubted, lives bool
	anyAnswer      bool
	// onlyOrdinary is true if the holder answered an ordinary request (one from this host's IP address), but not the
	// preceding probe (a request from the unspecified address). The session then assumes that the network drops probes,
	// and sends only ordinary requests to this holder.
	onlyOrdinary bool
}

type holderKey struct {
	mac     macAddr
	link    string
	certain bool
}

func noHolder(model.Binding) (mac string, certain bool) { return "", false }

// newProbeSession returns a session whose first question is due at once. holderOf is like Config.Holder.
func newProbeSession(bindings []model.Binding, holderOf func(model.Binding) (string, bool)) *probeSession {
	s := &probeSession{
		bindings: slices.Clone(bindings), targets: make(map[model.Binding]*target, len(bindings)), nextAt: time.Now(),
		found: map[netip.Addr]model.AddressClaim{}, failed: model.Failures{}, done: make(chan struct{}),
	}
	holders := map[holderKey]*holder{}
	for _, b := range bindings {
		s.targets[b] = &target{}
		text, certain := holderOf(b)
		mac, valid := parseMAC(text)
		if !valid {
			continue
		}
		key := holderKey{mac, b.Interface, certain}
		if holders[key] == nil {
			holders[key] = &holder{holderKey: key}
		}
		holders[key].bindings = append(holders[key].bindings, b)
		s.targets[b].holder = holders[key]
	}
	return s
}

func parseMAC(text string) (_ macAddr, valid bool) {
	mac, err := net.ParseMAC(text)
	if err != nil || len(mac) != len(broadcast) {
		return macAddr{}, false
	}
	return macAddr(mac), true
}

// addSuccessors makes the session ask further nodes. successorsOf is like Config.Successors.
func (s *probeSession) addSuccessors(successorsOf func(model.Binding) []string) {
	for b, t := range s.targets {
		for _, text := range successorsOf(b) {
			if mac, valid := parseMAC(text); valid {
				t.successors = append(t.successors, mac)
			}
		}
	}
}

// nextRound returns the questions of the next round.
func (s *probeSession) nextRound() (questions []question) {
	for _, b := range s.bindings {
		if t := s.targets[b]; s.round > 0 && s.round < probeCount && s.round <= len(t.successors) && !s.hasUser(b) {
			questions = append(questions, question{b, t.successors[s.round-1], true})
		}
		if q, needed := s.questionFor(b); needed {
			questions = append(questions, q)
		}
	}
	return questions
}

func (s *probeSession) questionFor(b model.Binding) (q question, needed bool) {
	t := s.targets[b]
	if s.hasUser(b) {
		return question{}, false
	}
	if t.unconfirmed != (macAddr{}) {
		// Ask the host that seemed to answer again, by unicast. The first unicast is a probe. The second is an ordinary
		// request from this host's IP address, because a switch with ARP inspection may drop probes.
		return question{b, t.unconfirmed, t.unicasts%2 == 1}, t.unicasts < probeCount-1
	}
	isRegular := s.round < probeCount
	h := t.holder
	if h == nil {
		isSpared := s.sparing && t.isAsked() && s.bindings[s.round%len(s.bindings)] != b
		return question{Binding: b}, isRegular && !isSpared
	}
	// Until a host answers, each round probes only one of the holder's VIPs as a sample. After an answer, a sample is
	// not enough, because some of the VIPs may have moved or be unbound, and a standby node would take over every VIP
	// that is not found. So probe each VIP at least once, even if that needs an extra round
	// (TestASearchFindsAHolderThatLacksItsFirstVIPs).
	if h.anyAnswer {
		return h.question(b, t.isAsked() && s.round == 1), isRegular || !t.isAsked()
	}
	isSample := h.bindings[min(s.round, len(h.bindings)-1)] == b
	return h.question(b, s.round == 1), isRegular && isSample && !h.doubted
}

func (t *target) isAsked() bool { return t.last.Addr.IsValid() }

// question returns the packet to send for one of the holder's addresses. An ordinary request (from this host's IP
// address) is always a unicast to the holder. A probe (from the unspecified address) is a unicast only if Config.Holder
// was certain which node has the address, and otherwise goes to all hosts.
func (h *holder) question(b model.Binding, ordinary bool) question {
	if h.onlyOrdinary || ordinary {
		return question{b, h.mac, true}
	}
	if h.certain {
		return question{Binding: b, to: h.mac}
	}
	return question{Binding: b}
}

func (s *probeSession) hasUser(b model.Binding) bool {
	claim, found := s.found[b.Addr]
	return found && !claim.Probing
}

// takeQuestion returns the next question if it is due, and counts it as sent.
func (s *probeSession) takeQuestion(now time.Time) (q question, due bool) {
	if s.nextAt.After(now) {
		return question{}, false
	}
	if len(s.queue) == 0 {
		s.queue = s.nextRound()
	}
	if len(s.queue) == 0 {
		if s.round < probeCount || s.awaitsSlowHost(now) {
			s.endRound(now)
		}
		return question{}, false
	}
	q, s.queue = s.queue[0], s.queue[1:]
	// A question to a successor is an extra, and does not replace those to the holder.
	if t := s.targets[q.Binding]; q.to == t.unconfirmed || !slices.Contains(t.successors, q.to) {
		t.last = q
		if t.unconfirmed != (macAddr{}) {
			t.unicasts++
		}
	}
	if len(s.queue) == 0 {
		s.endRound(now)
	}
	return q, true
}

func (s *probeSession) endRound(now time.Time) {
	s.round++
	wait := probeInterval
	if s.round >= probeCount {
		wait = probeAnswerWait
	}
	if s.fast {
		wait /= 2
	}
	s.nextAt = now.Add(wait)
}

// isOver reports whether the session has sent all of its packets, and has waited long enough for answers.
func (s *probeSession) isOver(now time.Time) bool {
	waited := s.round >= probeCount && len(s.queue) == 0 && !s.nextAt.After(now)
	return waited && len(s.nextRound()) == 0 && !s.awaitsSlowHost(now)
}

// awaitsSlowHost reports whether the session must keep waiting for a host to confirm an answer. A Wi-Fi access point
// answers broadcasts for a sleeping host at once, but the host answers unicasts only when it wakes up
// (TestASlowHostBehindAProxyKeepsItsAddress). The session does not wait if another of its addresses is free, because
// that would delay the free VIP too (TestAFreeAddressDoesNotWaitForASlowHost).
func (s *probeSession) awaitsSlowHost(now time.Time) bool {
	awaits := false
	for b, t := range s.targets {
		if s.hasUser(b) {
			continue
		}
		if t.confirmBy.IsZero() {
			return false
		}
		awaits = awaits || now.Before(t.confirmBy)
	}
	return awaits
}

// addUnconfirmed adds the answers that are still awaiting confirmation to the result, marked as Unconfirmed.
func (s *probeSession) addUnconfirmed(now time.Time) {
	for b, t := range s.targets {
		if !s.hasUser(b) && now.Before(t.confirmBy) {
			claim := claimKey{binding: b, mac: t.unconfirmed}.claim(now)
			claim.Unconfirmed = true
			s.found[b.Addr] = claim
		}
	}
}

// fail records that a packet could not be sent. Until a host has answered, one packet is sent on behalf of all
// addresses that are expected on the same node, so in that case the error is recorded for all of them.
func (s *probeSession) fail(q question, err error) {
	s.failed[q.Addr] = err
	if h := s.targets[q.Binding].holder; h != nil && !h.anyAnswer {
		for _, b := range h.bindings {
			s.failed[b.Addr] = err
		}
	}
}

func (s *probeSession) finish(err error) {
	if err := cmp.Or(err, s.failed.Err()); err != nil {
		s.err = fmt.Errorf("probe addresses: %w", err)
	}
	close(s.done)
}

// receive records that another host uses or probes an address. A host that uses the address takes precedence over one
// that only probes it.
func (s *probeSession) receive(key claimKey, at time.Time, isForeign bool) {
	t := s.targets[key.binding]
	if t == nil {
		return
	}
	if key.probing {
		if !s.hasUser(key.binding) {
			s.found[key.binding.Addr] = key.claim(at)
		}
		return
	}
	if s.doubts(key) {
		t.unconfirmed = key.mac
		if t.holder != nil {
			t.holder.doubted = true
		}
		// Wait for a confirmation only from hosts outside the cluster. Nodes do not sleep, so if a switch answers for a
		// dead node, waiting would only delay the failover.
		if isForeign {
			t.confirmBy = cmp.Or(t.confirmBy, at.Add(confirmationWait))
		}
		return
	}
	s.found[key.binding.Addr] = key.claim(at)
	if h := t.holder; h != nil {
		h.heard(key.mac, t.last)
	}
}

// heard records a trusted answer for one of the holder's addresses. mac is its sender, and to is the last packet that
// was sent for the address.
func (h *holder) heard(mac macAddr, to question) {
	if !h.anyAnswer {
		h.onlyOrdinary = to.ordinary && !h.doubted && mac == h.mac
	}
	h.anyAnswer = true
	h.lives = h.lives || mac == h.mac
}

// doubts reports whether an answer needs confirmation by unicast, because a switch may have sent it from a stale cache
// entry.
func (s *probeSession) doubts(key claimKey) bool {
	t := s.targets[key.binding]
	if t == nil || key.probing || t.last.to == key.mac {
		return false
	}
	// An answer with a MAC address other than the holder's shows that the VIP has moved, even if it comes from a
	// switch's ARP cache (TestASearchBelievesASwitchThatNamesASuccessor). An answer with the holder's MAC address
	// proves nothing, because a cache also answers for a dead holder. It counts only after the holder has answered a
	// unicast (TestADeadHolderCostsThreePacketsAndNoWait).
	return t.holder == nil || (key.mac == t.holder.mac && !t.holder.lives)
}
