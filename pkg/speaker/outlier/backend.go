package outlier

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
)

// reportAfter is how long probes must fail before a report. That outlasts a failover and the restart of most pods.
const reportAfter = 8 * time.Second

// backend is what a Detector knows about one backend of a port.
type backend struct {
	addr                 netip.AddrPort
	connectFailure, hang suspicion
	// These faults have evidence of their own, and no probe could add to it. rejects counts the ICMP errors of a UDP
	// backend to which all clients look alike.
	icmpErrors, lostReplies traffic.Streak
	ejected                 bool
}

// isBroken reports whether the backend is known to be broken.
func (b *backend) isBroken() bool {
	return b.connectFailure.isConfirmed() || b.hang.isConfirmed() || b.icmpErrors.Lasts() || b.lostReplies.Lasts()
}

// failsClientsAndProbe reports whether both clients and a probe get no connection.
func (b *backend) failsClientsAndProbe() bool {
	return b.connectFailure.isConfirmed() && b.connectFailure.raisedByClients
}

// symptom returns how clients fail at the backend, and whether that has lasted long enough for a report.
func (b *backend) symptom(now time.Time) (symptom model.Symptom, lasts bool) {
	switch {
	case b.failsClientsAndProbe() && now.Sub(b.connectFailure.failedAt) >= reportAfter, b.icmpErrors.Lasts():
		return "", true
	case b.hang.isConfirmed() && now.Sub(b.hang.failedAt) >= reportAfter:
		return model.Hangs, true
	}
	return model.RepliesLost, b.lostReplies.Lasts()
}

// recordClientAnswer ends all verdicts that an answered client disproves. The answer came at some time after since.
func (b *backend) recordClientAnswer(since time.Time, seesClients bool) {
	b.icmpErrors, b.lostReplies = traffic.Streak{}, traffic.Streak{}
	b.connectFailure.passedAt = latest(b.connectFailure.passedAt, since)
	if !b.connectFailure.isConfirmed() {
		return
	}
	if seesClients { // it may refuse the node for good
		b.connectFailure.recordFalseAlarm(since)
	}
	b.connectFailure.recordProbeSuccess(since)
}

// countAbandonedConnections counts the connections that clients have given up.
func (b *backend) countAbandonedConnections(found traffic.Evidence, now time.Time) {
	if !found.SentData {
		b.hang.countConnections(found.Abandoned, 0, now)
		return
	}
	if b.hang.isConfirmed() { // it may only be slow
		b.hang.recordFalseAlarm(now)
		b.hang.stopProbing()
	}
	b.hang.countConnections(0, 1, now)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
