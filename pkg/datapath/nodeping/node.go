package nodeping

import (
	"net/netip"
	"slices"
	"sync/atomic"
)

// node is what a Pinger knows about another node.
type node struct {
	name      string
	addresses []netip.Addr
	answering int  // the index of the address that answered last
	sent      int  // pings since then
	missed    int  // ticks with a ping since the last sign of life
	known     bool // the node answers pings while it lives
	dead      bool

	checkAt int         // the earliest tick of the next Check
	passed  atomic.Bool // a Check has succeeded
	passes  int         // since the last answer to a ping
}

// replied records an answer to a ping.
func (n *node) replied(from netip.Addr) {
	n.answering = slices.Index(n.addresses, from)
	n.known, n.sent, n.missed, n.passes, n.checkAt = true, 0, 0, 0, 0
}

// readCheck takes a passed Check for a sign of life.
func (n *node) readCheck() {
	if !n.passed.Swap(false) {
		return
	}
	n.missed, n.checkAt = 0, 0
	n.passes++
	if n.passes >= filteredAfter {
		n.known = false
	}
}

// ping sends the pings of one tick. due says that it is the node's turn, and insist allows retries. After
// a missed ping the addresses take turns.
func (n *node) ping(conn Conn, due, insist bool) {
	count, doubted := 0, n.known && n.missed > 0 && n.missed < deadTicks
	switch {
	case doubted && insist:
		count = retries
	case doubted || due:
		count = 1
	}
	left := false
	for range count {
		// A ping that this host refuses to send says nothing about the node.
		err := conn.Send(n.addresses[(n.answering+n.sent)%len(n.addresses)])
		left = left || err == nil
		n.sent++
	}
	if left {
		n.missed++
	}
}
