package traffic

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// conntrackSample has the connections of a backend in conntrack, by client.
type conntrackSample map[netip.AddrPort]connectionState

type connectionState struct {
	replied, handshakeDone bool
	closeState             model.Ending
	secondsLeft            uint32
}

func (s conntrackSample) add(entry model.ConntrackEntry) {
	s[entry.Client] = connectionState{
		replied: entry.Replied, handshakeDone: entry.Replied && entry.Progress != model.ProgressHalfOpen,
		closeState: entry.Ending, secondsLeft: entry.SecondsLeft,
	}
}

// reusesPortOf reports whether c is a new connection that reuses the source port of the closed connection old.
func (c connectionState) reusesPortOf(old connectionState) bool {
	wasOver := old.closeState == model.ClosedByBoth || old.closeState == model.ClosedByReset
	return wasOver && (c.closeState != old.closeState || c.secondsLeft >= old.secondsLeft)
}

// isAbandonedSince reports whether the client has closed or reset the connection since old, which is the connection's
// state at the previous reading of conntrack. A reset counts only if the connection was already established at that
// reading, because monitoring tools reset their connections right after the handshake.
func (c connectionState) isAbandonedSince(old connectionState) bool {
	hasWaited := old.handshakeDone && c.closeState == model.ClosedByReset
	return old.closeState == model.NotClosed && (c.closeState == model.ClosedByClient || hasWaited)
}

// connectionCounts counts the connections that have reached each state between two conntrack samples.
type connectionCounts struct {
	unanswered, replied, handshakeDone, abandoned uint64
	// hasStuckClient is true if one client address has several half-open connections. That distinguishes a real client
	// from a SYN flood with random source addresses.
	hasStuckClient bool
}

func (s conntrackSample) changesSince(before conntrackSample) (p connectionCounts) {
	halfOpen := map[netip.Addr]bool{}
	for client, now := range s {
		old, known := before[client]
		if now.reusesPortOf(old) {
			old, known = connectionState{}, false
		}

		if !now.replied && !known {
			p.unanswered++
		}
		if now.replied && !old.replied {
			p.replied++
		}
		if now.handshakeDone && !old.handshakeDone {
			p.handshakeDone++
		}
		if now.isAbandonedSince(old) {
			p.abandoned++
		}
		if now.replied && !now.handshakeDone {
			p.hasStuckClient = p.hasStuckClient || halfOpen[client.Addr()]
			halfOpen[client.Addr()] = true
		}
	}
	return p
}
