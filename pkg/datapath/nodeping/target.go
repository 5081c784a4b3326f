package nodeping

import (
	"net/netip"
	"slices"
	"sync/atomic"
)

// Target describes a Path to ping.
type Target struct {
	// Addresses has at least one address. An answer from any of them counts.
	Addresses []netip.Addr
	Speaker   SpeakerState
	// WasDead is true if the node was already considered dead before it became a target. The path then starts as dead,
	// and stays dead until the node is known to be back.
	WasDead bool
}

// SpeakerState is the state of the speaker on a pinged node. It decides whether a ping reply, which comes from the
// kernel, is enough to count the node as alive.
type SpeakerState int

// The states of a target's speaker.
const (
	// SpeakerRuns means that the node's speaker is running, so a ping reply is enough to count the node as alive. It is
	// also used for a node without a speaker, and for a node whose backends cannot be checked.
	SpeakerRuns SpeakerState = iota
	// SpeakerGone means that the speaker has crashed, or has stopped together with all pods. The node is dead unless
	// its speaker or one of its backends answers a Check.
	SpeakerGone
	// SpeakerShutsDown means that the speaker has announced that its node is shutting down.
	SpeakerShutsDown
)

// bootState tracks whether a node that stopped answering is rebooting. It is reset when the node's speaker answers, or
// at the tick pathState.distrustPingsUntil.
type bootState int

const (
	notBooted bootState = iota
	wasSilent
	backendAnswered // a backend has answered once, and its next answer shows that the node is back
	booted          // the kernel has reported that the speaker's port is closed
)

// pathState is what a Pinger knows about one path to another node.
type pathState struct {
	Target
	path            Path
	tickRate        tickRate
	lastReplyIndex  int  // the index of the address that answered last
	unansweredPings int  // pings sent since the last reply
	missedTicks     int  // ticks with a ping since the last reply or passed Check
	answersPings    bool // false if the node has never replied, or a firewall drops pings
	dead            bool
	// inheritsDeath is true while the path is dead only because of Target.WasDead, and has not been silent itself.
	inheritsDeath bool

	// distrustPingsUntil is the tick until which a ping reply does not prove that the node's pods work, because a kernel also
	// answers while its node boots or shuts down. It is set when the path dies, and when the speaker's state changes.
	distrustPingsUntil int
	// shutdownDeadline is the tick by which the pods of a node that is shutting down should have stopped. Until then Check
	// results are ignored, because these pods may still answer.
	shutdownDeadline int
	bootState        bootState
	// lastCheckReplyTick is the tick at which the node's speaker or one of its backends last answered a Check.
	lastCheckReplyTick int

	nextCheckTick int          // the earliest tick of the next Check
	checkResults  atomic.Int32 // the Evidence of all Checks that finished since the last tick
	passedChecks  int          // Checks passed since the last ping reply
}

// setSpeakerState records a change in the state of the node's speaker. A node that shuts down is dead immediately.
func (s *pathState) setSpeakerState(state SpeakerState, tick int) {
	if state == s.Speaker {
		return
	}
	s.Speaker = state
	s.distrustPingsUntil = tick + s.tickRate.toTicks(distrustPingsTime)
	s.lastCheckReplyTick = tick
	s.shutdownDeadline = 0
	if state == SpeakerShutsDown {
		s.dead = true
		s.shutdownDeadline = tick + s.tickRate.toTicks(shutdownTime)
	}
}

// markMaybeRebooting records that the node has stopped answering, and so may be rebooting. The Pinger later recognizes a
// reboot by the speaker's port being closed. This works only on ToNode paths, because the speaker does not listen in
// the pod network, so its port is always closed there.
func (s *pathState) markMaybeRebooting() {
	if s.path.To == ToNode {
		s.bootState = wasSilent
	}
}

// recordReply records an answer to a ping.
func (s *pathState) recordReply(from netip.Addr) {
	s.lastReplyIndex = slices.Index(s.Addresses, from)
	s.answersPings = true
	s.unansweredPings = 0
	s.missedTicks = 0
	s.passedChecks = 0
}

// applyCheckResults applies the results of the Checks that have finished since the last tick.
func (s *pathState) applyCheckResults(tick int) {
	evidence := Evidence(s.checkResults.Swap(0))
	if evidence == Silence || tick < s.shutdownDeadline {
		return
	}

	if evidence&Program != 0 {
		s.bootState = notBooted
	} else if evidence&Kernel != 0 && s.bootState != notBooted {
		s.bootState = booted
	}
	if s.bootState == wasSilent {
		// A backend has answered, but the speaker has not. Wait for a second answer before the node counts as alive,
		// because the node may have come back just after this Check tried the speaker.
		s.bootState = backendAnswered
	} else if evidence&(Program|Backend) != 0 {
		s.dead = false
		s.lastCheckReplyTick = tick
	}

	s.missedTicks = 0
	s.passedChecks++
	if s.passedChecks >= filteredAfter {
		s.answersPings = false
	}
}

// updateLiveness decides whether the path is dead. patience is the number of ticks for which it may miss pings.
func (s *pathState) updateLiveness(tick, patience int) {
	stoppedAnswering := s.answersPings && s.missedTicks >= patience
	staysDown := s.dead && s.missedTicks >= deadTicks
	onlyKernelAnswers := s.Speaker != SpeakerRuns && tick-s.lastCheckReplyTick >= s.tickRate.toTicks(unservedTime)
	switch {
	case stoppedAnswering || staysDown:
		s.dead = true
		s.inheritsDeath = false
		s.markMaybeRebooting()
		s.distrustPingsUntil = tick + s.tickRate.toTicks(distrustPingsTime) // keep the node dead while it boots, even if it answers pings
	case tick >= s.distrustPingsUntil:
		s.dead = false
		s.bootState = notBooted
	case onlyKernelAnswers:
		s.dead = true
	}
}

// reviveIfOnlyPrimaryIPFailed revives a new path to the pods of a dead node, if it answers while the node's primary IP
// addresses still do not. The node has then lost only one of its networks, because a booting kernel would answer on
// both. A Check cannot show that if no backend uses TCP.
func (s *pathState) reviveIfOnlyPrimaryIPFailed(primaryIP *pathState) {
	podsAnswer := s.answersPings && s.missedTicks <= 1
	onlyPodsAnswer := podsAnswer && primaryIP.dead && primaryIP.missedTicks >= suspectTicks
	if s.inheritsDeath && s.Speaker == SpeakerRuns && onlyPodsAnswer {
		s.dead = false
		s.inheritsDeath = false
	}
}

// isSuspect reports whether a path that is not dead yet has missed its pings for at least suspectTicks ticks.
func (s *pathState) isSuspect() bool {
	return s.answersPings && !s.dead && s.missedTicks >= suspectTicks
}

// pathToCheck returns the path that the next Check should test, which is normally this path. The exception is a path to
// the pod network that answers pings. The only open question is then whether the node's speaker or backends run, so the
// Check may use the path to the node's own addresses.
func (s *pathState) pathToCheck() Path {
	answers := s.answersPings && s.unansweredPings <= 1
	if s.path.To == ToPods && answers {
		return Path{Node: s.path.Node, To: ToNode}
	}
	return s.path
}

// needsCheck reports whether pings alone cannot tell the node's state, and a Check is due.
func (s *pathState) needsCheck(tick int) bool {
	lostSpeaker := s.Speaker != SpeakerRuns && tick < s.distrustPingsUntil
	mayBeDead := s.dead || s.isSuspect()
	inDoubt := mayBeDead || lostSpeaker || s.bootState != notBooted
	return inDoubt && tick >= max(s.nextCheckTick, s.shutdownDeadline)
}

// ping sends the pings of one tick. due is true if the node's regular ping is due, and mayRetry allows several pings
// after a missed one. While no reply arrives, the pings rotate through the node's addresses.
func (s *pathState) ping(conn Conn, due, mayRetry bool) {
	count := 0
	missedRecently := s.answersPings && s.missedTicks > 0 && !s.dead
	switch {
	case missedRecently && mayRetry:
		count = retries
	case missedRecently || due:
		count = 1
	}

	anySent := false
	for range count {
		// A ping that could not be sent says nothing about the other node, so it does not count as missed.
		err := conn.Send(s.Addresses[(s.lastReplyIndex+s.unansweredPings)%len(s.Addresses)])
		anySent = anySent || err == nil
		s.unansweredPings++
	}
	if anySent {
		s.missedTicks++
	}
}
