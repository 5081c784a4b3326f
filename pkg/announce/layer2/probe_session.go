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

// question is one packet that asks who has an address.
type question struct {
	model.Binding
	// to is the host to ask. The zero value asks all hosts.
	to macAddr
	// ordinary asks from this host's own IP address. A probe comes from the unspecified address, which ARP inspection may drop.
	ordinary bool
}

// probeSession is the state of one call of Probe or Search. It has probeCount rounds of questions, and more if a late answer
// needs them.
type probeSession struct {
	bindings []model.Binding
	targets  map[model.Binding]*target
	// sparing repeats the question for only one of the addresses without a holder in each round.
	sparing bool
	fast    bool // see Config.FastSearch
	round   int
	queue   []question // the rest of this round
	nextAt  time.Time
	found   map[netip.Addr]model.AddressClaim
	failed  model.Failures
	err     error
	done    chan struct{}
}

// target is an address of a session.
type target struct {
	holder *holder  // nil: unknown
	last   question // zero: not asked yet
	// unconfirmed has answered a broadcast, and has got so many unicasts since.
	unconfirmed macAddr
	unicasts    int
	// confirmBy is until when the session waits for a host outside the cluster to answer these unicasts.
	confirmBy time.Time
}

// holder is a node that should have some addresses of a session. They share their fate, so one of them is asked in each
// round. Only if any host answers, all are.
type holder struct {
	holderKey
	bindings []model.Binding
	// doubted says that an answer in the holder's name waits for its confirmation, and lives that one has come.
	doubted, lives bool
	anyAnswer      bool
	// onlyOrdinary says that the holder has answered an ordinary request, but not the probe before.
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
		mac, err := net.ParseMAC(text)
		if err != nil || len(mac) != len(broadcast) {
			continue
		}
		key := holderKey{macAddr(mac), b.Interface, certain}
		if holders[key] == nil {
			holders[key] = &holder{holderKey: key}
		}
		holders[key].bindings = append(holders[key].bindings, b)
		s.targets[b].holder = holders[key]
	}
	return s
}

// nextRound returns the questions of the next round.
func (s *probeSession) nextRound() (questions []question) {
	for _, b := range s.bindings {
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
		// The second unicast is an ordinary request, because ARP inspection may drop probes.
		return question{b, t.unconfirmed, t.unicasts%2 == 1}, t.unicasts < probeCount-1
	}
	isRegular := s.round < probeCount
	h := t.holder
	if h == nil {
		isSpared := s.sparing && t.isAsked() && s.bindings[s.round%len(s.bindings)] != b
		return question{Binding: b}, isRegular && !isSpared
	}
	// After an answer the VIPs no longer share their fate: some may have moved, or be unbound. A standby would take each
	// one that is not found, so all are asked, even after the last round (TestASearchFindsAHolderThatLacksItsFirstVIPs).
	if h.anyAnswer {
		return h.question(b, t.isAsked() && s.round == 1), isRegular || !t.isAsked()
	}
	isSample := h.bindings[min(s.round, len(h.bindings)-1)] == b
	return h.question(b, s.round == 1), isRegular && isSample && !h.doubted
}

func (t *target) isAsked() bool { return t.last.Addr.IsValid() }

// question returns an ordinary request to the holder, or a probe. If the address may be elsewhere, the probe goes to all hosts.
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
	t := s.targets[q.Binding]
	t.last = q
	if t.unconfirmed != (macAddr{}) {
		t.unicasts++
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

// isOver reports whether all is asked, and the time for answers is over.
func (s *probeSession) isOver(now time.Time) bool {
	waited := s.round >= probeCount && len(s.queue) == 0 && !s.nextAt.After(now)
	return waited && len(s.nextRound()) == 0 && !s.awaitsSlowHost(now)
}

// awaitsSlowHost reports whether the session goes on for a confirmation. An access point answers broadcasts for a sleeping
// host at once, and the host answers unicasts when it wakes (TestASlowHostBehindAProxyKeepsItsAddress). The session does not
// wait if it has found another address free, because that VIP would wait, too (TestAFreeAddressDoesNotWaitForASlowHost).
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

// addUnconfirmed puts the answers into the result for whose confirmation the session has not waited.
func (s *probeSession) addUnconfirmed(now time.Time) {
	for b, t := range s.targets {
		if !s.hasUser(b) && now.Before(t.confirmBy) {
			claim := claimKey{binding: b, mac: t.unconfirmed}.claim(now)
			claim.Unconfirmed = true
			s.found[b.Addr] = claim
		}
	}
}

// fail records that a question could not be sent. A sample stands for all addresses of its holder.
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

// receive records another host that uses or probes an address. A user counts more than a host that only probes.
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
		// A node never sleeps. If a switch answers in the name of a dead one, a wait would only delay the failover.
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

// heard records an answer that counts.
func (h *holder) heard(mac macAddr, to question) {
	if !h.anyAnswer {
		h.onlyOrdinary = to.ordinary && !h.doubted && mac == h.mac
	}
	h.anyAnswer = true
	h.lives = h.lives || mac == h.mac
}

// doubts reports whether an answer may have come from a switch that remembers a former user of the address.
func (s *probeSession) doubts(key claimKey) bool {
	t := s.targets[key.binding]
	if t == nil || key.probing || t.last.to == key.mac {
		return false
	}
	// If another MAC answers than the holder's, the VIP has moved, even if the reply comes from a switch's ARP cache
	// (TestASearchBelievesASwitchThatNamesASuccessor). A cache also answers for a dead holder, so an answer with the
	// holder's MAC counts only after the holder has answered a unicast (TestADeadHolderCostsThreePacketsAndNoWait).
	return t.holder == nil || (key.mac == t.holder.mac && !t.holder.lives)
}
