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

// renewalLate returns when the next renewal counts as late: ProbeEvery after its actual or planned
// start. The renewal cannot start in time if the last renewal was answered late.
func (v *View) renewalLate(timing Timing, every time.Duration) Instant {
	due := v.RenewedAt.Add(every)
	if v.AttemptedAt > v.RenewedAt {
		due = min(due, v.AttemptedAt)
	}
	return due.Add(timing.ProbeEvery)
}

// scheduleLivenessProbes probes the liveness of all peers when a holder does not answer, and finds out whether the API
// server answers the speaker. During an outage of the API server, refreshQuorum repeats the probes.
func (d *decider) scheduleLivenessProbes() {
	for _, node := range d.watchedHolders {
		at := d.missedFrom(d.view.Liveness[node])
		if at == never || d.view.PeersProbedAt >= at {
			continue
		}
		d.wakeAt(at)
		if d.now >= at {
			d.out.ProbePeers = true
			d.out.Missed = append(d.out.Missed, node)
		}
	}
	if d.view.Policy != Hold || d.view.Liveness == nil {
		return
	}
	d.out.LacksAPI = d.view.lacksAPI(d.now, d.timing, d.renewEvery())
	d.out.LeftOut = d.out.LacksAPI && d.peerHasAPI()
	d.wakeAt(d.view.renewalLate(d.timing, d.renewEvery()))
}

// extendPermit returns how long the speaker may keep its VIPs although its renewals get no answer.
//
// A peer without the API server cannot have revoked the speaker, and will not revoke the speaker for HoldFor after the
// outage (View.ResumedAt). So the peer's answer extends the permit by most of HoldFor, counted from the probe. The
// speaker and these peers must be more than half of all speakers: a smaller group does not know whether the other
// speakers reach the API server. Their answers even restore a permit that ended while the speaker stood still.
//
// Otherwise the permit lasts for most of TTake, because no speaker takes a VIP earlier from a holder that answers. So
// a slow API server has more time. Three exceptions make the permit longer, and end when the node hears another host
// announce the VIP (View.Conflicts):
//
//   - If a peer has the API server, the speaker serves until its successor does, for HoldFor. The same
//     applies if most speakers answer and cannot tell yet, because they are busy, too.
//   - Of two speakers one continues alone if the other is silent, because the API server often
//     fails together with a node.
//   - If peers die one after the other, the others go on while they have a quorum: see findQuorum.
func (d *decider) extendPermit() Instant {
	if d.view.Policy != Hold || !d.view.lacksAPI(d.now, d.timing, d.renewEvery()) {
		return 0
	}
	count := d.speakerCount()
	reached := 0
	var lacking []Instant
	for _, liveness := range d.view.Liveness {
		if d.peerAnswers(liveness) {
			reached++
			if liveness.LacksAPI && liveness.UnrevokedEpoch == d.view.Self.Epoch && d.isRecent(liveness) {
				lacking = append(lacking, liveness.ProbeSentAt)
			}
		}
	}
	slices.SortFunc(lacking, func(a, b Instant) int { return cmp.Compare(b, a) })
	stalled := d.now >= max(d.view.RenewedAt.Add(d.timing.TSelf), d.view.PermitUntil)
	enough := count / 2
	next := d.now.Add(d.timing.TSelf)
	switch {
	case enough == 0:
		return next
	case d.view.Liveness == nil:
		return 0
	case !d.peerHasAPI() && len(lacking) >= enough:
		return lacking[enough-1].Add(max(d.timing.HoldFor, d.timing.TTake) * 9 / 10)
	case stalled:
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

// peerAnswers reports whether a peer answers the speaker.
func (d *decider) peerAnswers(liveness PeerLiveness) bool {
	return liveness.HeardAt > 0 && d.now < liveness.silentFrom(d.timing)
}

// isRecent reports whether the last liveness message of a peer is recent enough to count.
func (d *decider) isRecent(liveness PeerLiveness) bool {
	return liveness.ProbeSentAt > 0 && d.now < liveness.ProbeSentAt.Add(d.timing.TSelf)
}

// peerHasAPI reports whether the API server answers any reachable peer.
func (d *decider) peerHasAPI() bool {
	for _, liveness := range d.view.Liveness {
		if liveness.HasAPI && d.peerAnswers(liveness) && d.isRecent(liveness) {
			return true
		}
	}
	return false
}

// speakerCount returns the number of speakers: the speaker itself, the peers alive at its last
// renewal, and the peers that answer.
func (d *decider) speakerCount() int {
	count := 1
	for node, peer := range d.view.Peers {
		if d.peerAnswers(d.view.Liveness[node]) || d.wasAlive(peer) {
			count++
		}
	}
	return count
}

// CheckAPI makes the speaker find out whether the API server answers, because a peer asks.
func (s *State) CheckAPI() {
	s.apiCheckWanted = true
	s.signals.Decide = true
}

// checkAPI reads the speaker's heartbeat if a peer asked and the last answer of the API server is
// old.
func (s *State) checkAPI(now Instant, step *Step) {
	if s.apiCheckWanted && now >= s.view.ReachedAt.Add(s.timing.ProbeEvery) {
		s.startRequest(now, step, keyCheck, func() *Request {
			return getLease(HeartbeatName(s.view.Self.Node), noFollowUp)
		})
	}
	s.apiCheckWanted = false
}

// LivenessReply returns the speaker's reply to a liveness probe of a peer.
func (s *State) LivenessReply(now Instant, peer string) LivenessMessage {
	v := &s.view
	if v.FailedAt > max(v.RenewedAt, v.ReachedAt) {
		return LivenessMessage{LacksAPI: true, UnrevokedEpoch: v.unrevokedEpoch(peer, s.timing)}
	}
	recently := s.timing.RenewEvery + s.timing.ProbeEvery
	return LivenessMessage{HasAPI: v.ReachedAt > 0 && now < v.ReachedAt.Add(recently)}
}

// unrevokedEpoch returns the epoch of a peer if the speaker cannot have revoked the epoch: the API
// server last answered a write of this speaker before the peer's heartbeat was old enough for a
// revocation. Otherwise the result is "".
func (v *View) unrevokedEpoch(node string, timing Timing) string {
	peer := v.Peers[node]
	expiry := peer.VersionSeen.Add(timing.TTake)
	if v.ResumedAt > 0 {
		expiry = max(expiry, v.ResumedAt.Add(timing.HoldFor))
	}
	if v.AnsweredAt >= expiry {
		return ""
	}
	return peer.Epoch
}

// logEndOfPermit logs why the node releases its VIPs when its permit to announce ends.
func (s *State) logEndOfPermit(now Instant, decision Decision) {
	ended := s.view.Registered && now >= max(decision.PermitUntil, decision.ProvisionalUntil)
	if ended && !s.permitEnded && len(s.status.Hold) > 0 {
		peers := map[string]string{}
		for node, liveness := range s.view.Liveness {
			peers[node] = liveness.describe(now, s.timing)
		}
		s.logger.Info("Releasing all VIPs, neither API server nor peers confirmed the right",
			"vips", len(s.status.Hold), "peers", peers,
			"renewed", now.Sub(s.view.RenewedAt).String()+" ago")
	}
	s.permitEnded = ended
}

// describe returns the known state of a peer for the log.
func (r PeerLiveness) describe(now Instant, timing Timing) string {
	age := fmt.Sprintf(", asked %v ago", now.Sub(r.ProbeSentAt))
	switch {
	case r.HeardAt == 0:
		return "never answered"
	case now >= r.silentFrom(timing):
		return fmt.Sprintf("silent for %v", now.Sub(r.HeardAt))
	case r.HasAPI:
		return "reaches the API server" + age
	case r.LacksAPI:
		return "does not reach the API server" + age
	default:
		return "answers" + age
	}
}
