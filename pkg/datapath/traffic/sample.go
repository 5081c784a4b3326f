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

// replaces reports whether a busy client has used the source port of a closed connection again.
func (c connection) replaces(old connection) bool {
	wasOver := old.ending == model.ClosedByBoth || old.ending == model.ClosedByReset
	return wasOver && (c.ending != old.ending || c.secondsLeft >= old.secondsLeft)
}

// isAbandonedSince reports whether the client has given up. A monitor also resets its connection, but does not wait first.
func (c connection) isAbandonedSince(old connection) bool {
	hasWaited := old.completed && c.ending == model.ClosedByReset
	return old.ending == model.NotClosed && (c.ending == model.ClosedByClient || hasWaited)
}

// progress counts the connections that have reached a state between two samples.
type progress struct {
	unanswered, replied, completed, abandoned uint64
	// hasStuckClient says that one address has several half-open connections, which random spoofed addresses have not.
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
