package election

// A speaker has the API server if its writes work. Reads prove nothing: a full etcd and a broken admission webhook
// both answer them.

// writesFail reports whether a write of a heartbeat has failed since the last renewal.
func (v *View) writesFail() bool { return v.FailedAt > v.RenewedAt }

// lacksAPI reports whether writes fail, or a renewal is late.
func (d *decider) lacksAPI() bool { return d.view.writesFail() || d.isPast(d.renewalLateFrom()) }

// renewalLateFrom returns the time ProbeEvery after the actual or planned start of the next renewal. The renewal cannot
// start in time if the last renewal was answered late.
func (d *decider) renewalLateFrom() Instant {
	due := d.view.RenewedAt.Add(d.renewEvery())
	if d.view.AttemptedAt > d.view.RenewedAt {
		due = min(due, d.view.AttemptedAt)
	}
	return due.Add(d.timing.ProbeEvery)
}

// hasAPI reports whether a peer has just said that its writes work.
func (d *decider) hasAPI(node string) bool {
	liveness := d.view.Liveness[node]
	return liveness.HasAPI && d.peerAnswers(node) && d.now < liveness.ProbeSentAt.Add(apiReportLasts)
}

// peerHasAPI reports whether any peer has the API server.
func (d *decider) peerHasAPI() bool {
	for node := range d.view.Liveness {
		if d.hasAPI(node) {
			return true
		}
	}
	return false
}

// CheckAPI makes an idle speaker renew its heartbeat, because a peer asks whether writes work.
func (s *State) CheckAPI(now Instant) {
	if !s.requests.underWay[keyRenew] && now >= s.view.AttemptedAt.Add(s.timing.RenewEvery) {
		s.renewAtOnce()
	}
}

// LivenessReply returns the speaker's reply to a liveness probe of a peer.
func (s *State) LivenessReply(now Instant, peer string) LivenessMessage {
	v := &s.view
	if v.writesFail() {
		return LivenessMessage{LacksAPI: true, UnrevokedEpoch: v.Peers[peer].Epoch}
	}
	return LivenessMessage{HasAPI: v.RenewedAt > 0 && now < v.RenewedAt.Add(2*s.timing.RenewEvery)}
}
