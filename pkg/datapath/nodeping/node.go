package nodeping

import (
	"net/netip"
	"slices"
	"sync/atomic"
)

// node is what a Pinger knows about another node.
type node struct {
	name         string
	addresses    []netip.Addr
	answering    int  // the index of the address that answered last
	sent         int  // pings since then
	missed       int  // ticks with a ping since the last reply or passed Check
	answersPings bool // the node answers pings while it lives
	dead         bool

	checkAt int         // the earliest tick of the next Check
	passed  atomic.Bool // a Check has succeeded
	passes  int         // since the last answer to a ping
}

// recordReply records an answer to a ping.
func (n *node) recordReply(from netip.Addr) {
	n.answering = slices.Index(n.addresses, from)
	n.answersPings = true
	n.sent = 0
	n.missed = 0
	n.passes = 0
	n.checkAt = 0
}

// readCheck counts a passed Check as proof that the node is alive.
func (n *node) readCheck() {
	if !n.passed.Swap(false) {
		return
	}
	n.missed = 0
	n.checkAt = 0
	n.passes++
	if n.passes >= filteredAfter {
		n.answersPings = false
	}
}

// ping sends the pings of one tick. due says that it is the node's turn, and mayRetry allows retries. After
// a missed ping the addresses take turns.
func (n *node) ping(conn Conn, due, mayRetry bool) {
	count := 0
	missedRecently := n.answersPings && n.missed > 0 && n.missed < deadTicks
	switch {
	case missedRecently && mayRetry:
		count = retries
	case missedRecently || due:
		count = 1
	}
	anySent := false
	for range count {
		// A ping that this host refuses to send says nothing about the node.
		err := conn.Send(n.addresses[(n.answering+n.sent)%len(n.addresses)])
		anySent = anySent || err == nil
		n.sent++
	}
	if anySent {
		n.missed++
	}
}
