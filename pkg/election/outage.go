package election

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file contains the rules for a speaker that gets no answer from the API server.

// lacksAPI reports whether the API server does not answer the speaker: a request since the last
// renewal failed, or a renewal is late. every is the time between renewals.
func (v *View) lacksAPI(now Instant, timing Timing, every time.Duration) bool {
	return v.FailedAt > v.RenewedAt || now >= v.renewalLate(timing, every)
}

// renewalLate returns when the next renewal counts as late: AskEvery after its actual or planned
// start. The renewal cannot start in time if the last renewal was answered late.
func (v *View) renewalLate(timing Timing, every time.Duration) Instant {
	due := v.RenewedAt.Add(every)
	if v.AttemptedAt > v.RenewedAt {
		due = min(due, v.AttemptedAt)
	}
	return due.Add(timing.AskEvery)
}

// askPeers asks all peers for a sign of life when a holder does not answer, and finds out whether the API server
// answers the speaker. While it does not, keepQuorum asks again and again.
func (d *decider) askPeers() {
	for _, node := range d.watchedHolders {
		at := d.missedFrom(d.view.Reach[node])
		if at == never || d.view.AskedAt >= at {
			continue
		}
		d.wakeAt(at)
		if d.now >= at {
			d.out.AskPeers, d.out.Missed = true, append(d.out.Missed, node)
		}
	}
	if d.view.Policy != Hold || d.view.Reach == nil {
		return
	}
	d.out.LacksAPI = d.view.lacksAPI(d.now, d.timing, d.renewEvery())
	d.out.LeftOut = d.out.LacksAPI && d.peerHasAPI()
	d.wakeAt(d.view.renewalLate(d.timing, d.renewEvery()))
}

// extendRight returns how long the speaker may keep its VIPs although its renewals get no answer.
//
// A peer without the API server cannot have revoked the speaker, and will not revoke the speaker
// for HoldFor after the outage (View.ResumedAt). So the peer's answer extends the right by most of
// HoldFor, counted from the question. The speaker and these peers must be more than half of all
// speakers: a smaller group does not know whether the other speakers reach the API server. Their
// answers even restore a right that ended while the speaker stood still.
//
// Otherwise the right lasts for most of TTake, because no speaker takes a VIP earlier from a
// holder that answers. So a slow API server has more time. Three exceptions make the right longer, and
// end when the node hears another host announce the VIP (View.Conflicts):
//
//   - If a peer has the API server, the speaker serves until its successor does, for HoldFor. The same
//     applies if most speakers answer and cannot tell yet, because they are busy, too.
//   - Of two speakers one continues alone if the other is silent, because the API server often
//     fails together with a node.
//   - If peers die one after the other, the others go on while they have a quorum: see findQuorum.
func (d *decider) extendRight() Instant {
	if d.view.Policy != Hold || !d.view.lacksAPI(d.now, d.timing, d.renewEvery()) {
		return 0
	}
	count, reached, lacking := d.speakerCount(), 0, []Instant(nil)
	for _, reach := range d.view.Reach {
		if d.answers(reach) {
			reached++
			if reach.LacksAPI && reach.UnrevokedEpoch == d.view.Self.Epoch && d.isRecent(reach) {
				lacking = append(lacking, reach.SaidAt)
			}
		}
	}
	slices.SortFunc(lacking, func(a, b Instant) int { return cmp.Compare(b, a) })
	stoodStill := d.now >= max(d.view.RenewedAt.Add(d.timing.TSelf), d.view.RightUntil)
	enough, next := count/2, d.now.Add(d.timing.TSelf)
	switch {
	case enough == 0:
		return next
	case d.view.Reach == nil:
		return 0
	case !d.peerHasAPI() && len(lacking) >= enough:
		return lacking[enough-1].Add(max(d.timing.HoldFor, d.timing.TTake) * 9 / 10)
	case stoodStill:
		return 0
	case count == 2 && reached == 0:
		return next
	}
	slow := d.view.RenewedAt.Add(d.timing.TSelf + (d.timing.TTake-d.timing.TSelf)*9/10)
	if !d.peerHasAPI() && (len(d.out.Lost) > 0 || d.tied) {
		slow = max(slow, d.quorumEnds())
	}
	if d.peerHasAPI() || reached >= enough {
		return max(slow, min(next, d.view.RenewedAt.Add(d.timing.HoldFor)))
	}
	return slow
}

// answers reports whether a peer answers the speaker.
func (d *decider) answers(reach PeerLiveness) bool {
	return reach.HeardAt > 0 && d.now < reach.silentFrom(d.timing)
}

// isRecent reports whether the news of a peer still count.
func (d *decider) isRecent(reach PeerLiveness) bool {
	return reach.SaidAt > 0 && d.now < reach.SaidAt.Add(d.timing.TSelf)
}

// peerHasAPI reports whether the API server answers any peer within reach.
func (d *decider) peerHasAPI() bool {
	for _, reach := range d.view.Reach {
		if reach.HasAPI && d.answers(reach) && d.isRecent(reach) {
			return true
		}
	}
	return false
}

// speakerCount returns the number of speakers: the speaker itself, the peers alive at its last
// renewal, and the peers within reach.
func (d *decider) speakerCount() int {
	count := 1
	for node, peer := range d.view.Peers {
		if d.answers(d.view.Reach[node]) || d.wasAlive(peer) {
			count++
		}
	}
	return count
}

// CheckAPI makes the speaker find out whether the API server answers, because a peer asks.
func (s *State) CheckAPI() { s.apiWanted, s.signals.Decide = true, true }

// checkAPI reads the speaker's heartbeat if a peer asked and the last answer of the API server is
// old.
func (s *State) checkAPI(now Instant, step *Step) {
	if s.apiWanted && now >= s.view.ReachedAt.Add(s.timing.AskEvery) {
		s.start(now, step, keyCheck, func() *Request {
			return getLease(HeartbeatName(s.view.Self.Node), lastAnswer)
		})
	}
	s.apiWanted = false
}

// News returns what the speaker tells a peer.
func (s *State) News(now Instant, peer string) LivenessMessage {
	v := &s.view
	if v.FailedAt > max(v.RenewedAt, v.ReachedAt) {
		return LivenessMessage{LacksAPI: true, UnrevokedEpoch: v.unrevokedEpoch(peer, s.timing)}
	}
	recently := s.timing.RenewEvery + s.timing.AskEvery
	return LivenessMessage{HasAPI: v.ReachedAt > 0 && now < v.ReachedAt.Add(recently)}
}

// unrevokedEpoch returns the epoch of a peer if the speaker cannot have revoked the epoch: the API
// server last answered a write of this speaker before the peer's heartbeat was old enough for a
// revocation. Otherwise the result is "".
func (v *View) unrevokedEpoch(node string, timing Timing) string {
	peer, expiry := v.Peers[node], v.Peers[node].VersionSeen.Add(timing.TTake)
	if v.ResumedAt > 0 {
		expiry = max(expiry, v.ResumedAt.Add(timing.HoldFor))
	}
	if v.AnsweredAt >= expiry {
		return ""
	}
	return peer.Epoch
}

// logEndOfRight logs why the node releases its VIPs when its right to announce ends.
func (s *State) logEndOfRight(now Instant, decision Decision) {
	ended := s.view.Registered && now >= max(decision.RightUntil, decision.ProvisionalUntil)
	if ended && !s.rightEnded && len(s.status.Hold) > 0 {
		peers := map[string]string{}
		for node, reach := range s.view.Reach {
			peers[node] = reach.describe(now, s.timing)
		}
		s.logger.Info("Releasing all VIPs, neither API server nor peers confirmed the right",
			"vips", len(s.status.Hold), "peers", peers,
			"renewed", now.Sub(s.view.RenewedAt).String()+" ago")
	}
	s.rightEnded = ended
}

// describe returns the known state of a peer for the log.
func (r PeerLiveness) describe(now Instant, timing Timing) string {
	said := fmt.Sprintf(", asked %v ago", now.Sub(r.SaidAt))
	switch {
	case r.HeardAt == 0:
		return "never answered"
	case now >= r.silentFrom(timing):
		return fmt.Sprintf("silent for %v", now.Sub(r.HeardAt))
	case r.HasAPI:
		return "reaches the API server" + said
	case r.LacksAPI:
		return "does not reach the API server" + said
	default:
		return "answers" + said
	}
}
