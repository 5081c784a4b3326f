package nodeping

import (
	"net/netip"
	"slices"
	"sync/atomic"
)

// Target is a node to ping.
type Target struct {
	// Addresses has at least one address. An answer from any of them counts.
	Addresses []netip.Addr
	Speaker   SpeakerState
	// WasDead makes a new target dead until it is known to be back.
	WasDead bool
	// Node is set if the target is only one way to a node. While that way answers pings, the Checks get this name, so
	// that they can reach the node's programs on any way.
	Node string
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

// node is what a Pinger knows about another node.
type node struct {
	Target
	name         string
	answering    int  // the index of the address that answered last
	sent         int  // pings since then
	missed       int  // ticks with a ping since the last reply or passed Check
	answersPings bool // the node answers pings while it lives
	dead         bool

	// Until the tick doubtUntil only a program's answer counts, and until endsBy not even that. servedAt is the last one.
	doubtUntil, endsBy, servedAt int

	checkAt  int          // the earliest tick of the next Check
	evidence atomic.Int32 // the bits of all results since the last tick
	passes   int          // since the last answer to a ping
}

// setSpeaker follows a change of the node's speaker.
func (n *node) setSpeaker(state SpeakerState, tick int) {
	if state == n.Speaker {
		return
	}
	n.Speaker = state
	n.doubtUntil = tick + doubtTicks
	n.servedAt = tick
	n.endsBy = 0
	if state == SpeakerShutsDown {
		n.dead = true
		n.endsBy = tick + shutdownTicks
	}
}

// recordReply records an answer to a ping.
func (n *node) recordReply(from netip.Addr) {
	n.answering = slices.Index(n.Addresses, from)
	n.answersPings = true
	n.sent = 0
	n.missed = 0
	n.passes = 0
}

// readChecks records what has answered a Check.
func (n *node) readChecks(tick int) {
	evidence := Evidence(n.evidence.Swap(0))
	if evidence == Silence || tick < n.endsBy {
		return
	}
	if evidence&Program != 0 {
		n.dead = false
		n.servedAt = tick
	}
	n.missed = 0
	n.passes++
	if n.passes >= filteredAfter {
		n.answersPings = false
	}
}

// judge decides whether the node is dead. It may miss pings for some ticks. A dead node stays dead while it boots.
func (n *node) judge(tick, patience int) {
	switch {
	case n.missed >= patience && n.answersPings, n.missed >= deadTicks && n.dead:
		n.dead = true
		n.doubtUntil = tick + doubtTicks
	case tick >= n.doubtUntil:
		n.dead = false
	case n.Speaker != SpeakerRuns && tick-n.servedAt >= unservedTicks:
		n.dead = true
	}
}

// needsCheck reports whether pings alone cannot tell the node's state, and a Check is due.
func (n *node) needsCheck(tick int) bool {
	inDoubt := n.dead || n.answersPings && n.missed >= suspectTicks || n.Speaker != SpeakerRuns && tick < n.doubtUntil
	return inDoubt && tick >= max(n.checkAt, n.endsBy)
}

// ping sends the pings of one tick. due says that it is the node's turn, and mayRetry allows retries. After
// a missed ping the addresses take turns.
func (n *node) ping(conn Conn, due, mayRetry bool) {
	count := 0
	missedRecently := n.answersPings && n.missed > 0 && !n.dead
	switch {
	case missedRecently && mayRetry:
		count = retries
	case missedRecently || due:
		count = 1
	}
	anySent := false
	for range count {
		// A ping that this host refuses to send says nothing about the node.
		err := conn.Send(n.Addresses[(n.answering+n.sent)%len(n.Addresses)])
		anySent = anySent || err == nil
		n.sent++
	}
	if anySent {
		n.missed++
	}
}
