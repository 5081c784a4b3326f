package traffic

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// sample has the connections of a backend in conntrack, by client.
type sample map[netip.AddrPort]connection

type connection struct {
	replied, completed bool
	ending             model.Ending
	secondsLeft        uint32
}

func (s sample) add(entry model.ConntrackEntry) {
	s[entry.Client] = connection{
		replied: entry.Replied, completed: entry.Replied && entry.Progress != model.ProgressHalfOpen,
		ending: entry.Ending, secondsLeft: entry.SecondsLeft,
	}
}

// replaces reports whether c is a new connection that reuses the source port of the closed connection old.
func (c connection) replaces(old connection) bool {
	wasOver := old.ending == model.ClosedByBoth || old.ending == model.ClosedByReset
	return wasOver && (c.ending != old.ending || c.secondsLeft >= old.secondsLeft)
}

// isAbandonedSince reports whether the client has closed or reset the connection since old, which is the connection's
// state at the previous reading of conntrack. A reset counts only if the connection was already established at that
// reading, because monitoring tools reset their connections right after the handshake.
func (c connection) isAbandonedSince(old connection) bool {
	hasWaited := old.completed && c.ending == model.ClosedByReset
	return old.ending == model.NotClosed && (c.ending == model.ClosedByClient || hasWaited)
}

// progress counts the connections that have reached each state between two conntrack samples.
type progress struct {
	unanswered, replied, completed, abandoned uint64
	// hasStuckClient is true if one client address has several half-open connections. That distinguishes a real client
	// from a SYN flood with random source addresses.
	hasStuckClient bool
}

func (s sample) since(before sample) (p progress) {
	halfOpen := map[netip.Addr]bool{}
	for client, now := range s {
		old, known := before[client]
		if now.replaces(old) {
			old, known = connection{}, false
		}
		if !now.replied && !known {
			p.unanswered++
		}
		if now.replied && !old.replied {
			p.replied++
		}
		if now.completed && !old.completed {
			p.completed++
		}
		if now.isAbandonedSince(old) {
			p.abandoned++
		}
		if now.replied && !now.completed {
			p.hasStuckClient = p.hasStuckClient || halfOpen[client.Addr()]
			halfOpen[client.Addr()] = true
		}
	}
	return p
}
