package election

import (
	"slices"
	"time"
)

// A holder that reaches no backend asks to move its VIP to a fallback node, such as the node of a backend. That helps if only the pod
// network is broken. If the fallback node has lost the VIP's link, the move would only break the connections. So a node that a holder
// calls dead watches that holder, and its probes show that it is on the link.

const (
	// pingsFailedFor is how long before the request for a move the pings had failed, at least.
	pingsFailedFor = 600 * time.Millisecond
	// fallbackProbesWithin is how soon after that request a fallback node is heard if it has never left the link.
	fallbackProbesWithin = 400 * time.Millisecond
	// pingsReturnWithin is how long after the return of a link its node may still count as dead.
	pingsReturnWithin = 2 * time.Second
)

// ownMoveFrom returns when a move may begin for which the speaker itself has asked. Its backends also seem dead during a
// pause of the network, and for a moment after a link has returned.
func (d *decider) ownMoveFrom(vip VIP) Instant {
	return max(mayProbeFrom(vip), vip.MoveSeen.Add(d.timing.Silence-DefaultFailoverTimeout), d.view.FallbackReturnedAt.Add(pingsReturnWithin))
}

// fallbackMayHelp reports whether a move may begin for which the speaker itself has asked.
func (d *decider) fallbackMayHelp(vip VIP) bool {
	witness := d.view.Witnesses[vip.Link]
	faultIsHere := witness.StartedAt >= vip.MoveSeen && !witness.Running && witness.HeardAt < witness.StartedAt
	return d.isPast(d.ownMoveFrom(vip)) && (faultIsHere || !d.fallbackIsUnheard(vip))
}

// fallbackIsUnheard reports whether no probe of the fallback node has come since its pings failed, on a link that passes probes.
func (d *decider) fallbackIsUnheard(vip VIP) bool {
	if !vip.MoveToUnreached || !vip.SeparateLink {
		return false
	}
	for at := range d.view.ProbeHeardAt {
		if at.Link == vip.Link {
			return d.view.ProbeHeardAt[NodeLink{vip.MoveTo, vip.Link}] < vip.MoveSeen.Add(-pingsFailedFor)
		}
	}
	return false
}

// isCalledDeadBy reports whether a peer's pings do not reach this node.
func (d *decider) isCalledDeadBy(node string) bool {
	return slices.Contains(d.view.Infos[node].DeadNodes, d.view.Self.Node)
}

// heardFallback handles a probe of a node that pings do not reach, because a move may wait for it.
func (s *State) heardFallback(now Instant, at NodeLink) {
	for _, vip := range s.view.VIPs {
		if vip.MoveTo != at.Node || s.view.ProbeHeardAt[at] >= vip.MoveSeen.Add(-pingsFailedFor) {
			continue
		}
		s.signals.Decide = true
		if now > vip.MoveSeen.Add(fallbackProbesWithin) {
			s.view.FallbackReturnedAt = now
		}
	}
}
