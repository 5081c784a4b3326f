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
	// WasDead makes a new target dead until it is known to be back.
	WasDead bool
}

// SpeakerState says whether an answer of the kernel is enough.
type SpeakerState int

// The states of a target's speaker.
const (
	// SpeakerRuns also stands for a node without a speaker, and for one whose backends cannot be asked.
	SpeakerRuns SpeakerState = iota
	// SpeakerGone has crashed, or ended with all pods. The node is dead if no program of it answers.
	SpeakerGone
	// SpeakerShutsDown has said that its node shuts down.
	SpeakerShutsDown
)

// bootState follows a node from a silence of its kernel until its speaker answers, or until pathState.doubtUntil.
type bootState int

const (
	notBooted bootState = iota
	wasSilent
	backendAnswered // a backend has answered once, and its next answer shows that the node is back
	booted          // the kernel has refused a port of the speaker
)

// pathState is what a Pinger knows about one path to another node.
type pathState struct {
	Target
	path         Path
	pace         pace
	answering    int  // the index of the address that answered last
	sent         int  // pings since then
	missed       int  // ticks with a ping since the last reply or passed Check
	answersPings bool // the node answers pings while it lives
	dead         bool

	// A kernel also answers while its node boots or shuts down. So after a death, and after a change of the speaker, a ping
	// proves nothing until the tick doubtUntil.
	doubtUntil int
	// The pods of a node that shuts down may answer until the tick endsBy, and that does not count.
	endsBy int
	boot   bootState
	// servedAt is the tick at which a program of the node last answered.
	servedAt int

	checkAt  int          // the earliest tick of the next Check
	evidence atomic.Int32 // the bits of all results since the last tick
	passes   int          // since the last answer to a ping
}

// setSpeaker follows a change of the node's speaker.
func (s *pathState) setSpeaker(state SpeakerState, tick int) {
	if state == s.Speaker {
		return
	}
	s.Speaker = state
	s.doubtUntil = tick + s.pace.ticks(doubtTime)
	s.servedAt = tick
	s.endsBy = 0
	if state == SpeakerShutsDown {
		s.dead = true
		s.endsBy = tick + s.pace.ticks(shutdownTime)
	}
}

// suspectBoot records a silence. In the pod network a refusal would prove nothing, because no speaker listens there.
func (s *pathState) suspectBoot() {
	if s.path.To == ToNode {
		s.boot = wasSilent
	}
}

// recordReply records an answer to a ping.
func (s *pathState) recordReply(from netip.Addr) {
	s.answering = slices.Index(s.Addresses, from)
	s.answersPings = true
	s.sent = 0
	s.missed = 0
	s.passes = 0
}

// readChecks records what has answered a Check.
func (s *pathState) readChecks(tick int) {
	evidence := Evidence(s.evidence.Swap(0))
	if evidence == Silence || tick < s.endsBy {
		return
	}
	if evidence&Program != 0 {
		s.boot = notBooted
	} else if evidence&Kernel != 0 && s.boot != notBooted {
		s.boot = booted
	}
	if s.boot == wasSilent {
		s.boot = backendAnswered // the node may have returned after this Check had asked for its speaker
	} else if evidence&(Program|Backend) != 0 {
		s.dead = false
		s.servedAt = tick
	}
	s.missed = 0
	s.passes++
	if s.passes >= filteredAfter {
		s.answersPings = false
	}
}

// judge decides whether the path is dead. patience is the number of ticks for which it may miss pings.
func (s *pathState) judge(tick, patience int) {
	stoppedAnswering := s.answersPings && s.missed >= patience
	staysDown := s.dead && s.missed >= deadTicks
	onlyKernelAnswers := s.Speaker != SpeakerRuns && tick-s.servedAt >= s.pace.ticks(unservedTime)
	switch {
	case stoppedAnswering || staysDown:
		s.dead = true
		s.suspectBoot()
		s.doubtUntil = tick + s.pace.ticks(doubtTime) // it stays dead while it boots
	case tick >= s.doubtUntil:
		s.dead = false
		s.boot = notBooted
	case onlyKernelAnswers:
		s.dead = true
	}
}

// isSuspect reports whether a living path has missed its last pings.
func (s *pathState) isSuspect() bool { return s.answersPings && !s.dead && s.missed >= suspectTicks }

// pathToCheck returns the path for the next Check. While the pod network answers pings, only the node's programs are
// in doubt, and they may answer on any path.
func (s *pathState) pathToCheck() Path {
	answers := s.answersPings && s.sent <= 1
	if s.path.To == ToPods && answers {
		return Path{Node: s.path.Node, To: ToNode}
	}
	return s.path
}

// needsCheck reports whether pings alone cannot tell the node's state, and a Check is due.
func (s *pathState) needsCheck(tick int) bool {
	lostSpeaker := s.Speaker != SpeakerRuns && tick < s.doubtUntil
	inDoubt := s.dead || s.isSuspect() || lostSpeaker || s.boot != notBooted
	return inDoubt && tick >= max(s.checkAt, s.endsBy)
}

// ping sends the pings of one tick. due says that it is the node's turn, and mayRetry allows retries. After
// a missed ping the addresses take turns.
func (s *pathState) ping(conn Conn, due, mayRetry bool) {
	count := 0
	missedRecently := s.answersPings && s.missed > 0 && !s.dead
	switch {
	case missedRecently && mayRetry:
		count = retries
	case missedRecently || due:
		count = 1
	}
	anySent := false
	for range count {
		// A ping that this host refuses to send says nothing about the node.
		err := conn.Send(s.Addresses[(s.answering+s.sent)%len(s.Addresses)])
		anySent = anySent || err == nil
		s.sent++
	}
	if anySent {
		s.missed++
	}
}
