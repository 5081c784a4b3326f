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
	addr           netip.AddrPort
	refuses, hangs suspicion
	// These faults have evidence of their own, and no probe could add to it. rejects counts the ICMP errors of a UDP
	// backend to which all clients look alike.
	rejects, losesReplies traffic.Streak
	ejected               bool
}

// fails reports whether the backend is known to be broken.
func (b *backend) fails() bool {
	return b.refuses.isConfirmed() || b.hangs.isConfirmed() || b.rejects.Lasts() || b.losesReplies.Lasts()
}

// failsClients reports whether both clients and a probe get no connection.
func (b *backend) failsClients() bool { return b.refuses.isConfirmed() && b.refuses.byClients }

// symptom returns how clients fail at the backend, and whether that has lasted long enough for a report.
func (b *backend) symptom(now time.Time) (symptom model.Symptom, lasts bool) {
	switch {
	case b.failsClients() && now.Sub(b.refuses.failedAt) >= reportAfter, b.rejects.Lasts():
		return "", true
	case b.hangs.isConfirmed() && now.Sub(b.hangs.failedAt) >= reportAfter:
		return model.Hangs, true
	}
	return model.RepliesLost, b.losesReplies.Lasts()
}

// noteAnswer ends all verdicts that an answered client disproves. The answer came at some time after since.
func (b *backend) noteAnswer(since time.Time, seesClients bool) {
	b.rejects, b.losesReplies = traffic.Streak{}, traffic.Streak{}
	b.refuses.passedAt = latest(b.refuses.passedAt, since)
	if !b.refuses.isConfirmed() {
		return
	}
	if seesClients { // it may refuse the node for good
		b.refuses.excuse(since)
	}
	b.refuses.pass(since)
}

// suspectOfHanging counts the connections that clients have given up.
func (b *backend) suspectOfHanging(found traffic.Evidence, now time.Time) {
	if !found.SentData {
		b.hangs.count(found.Abandoned, 0, now)
		return
	}
	if b.hangs.isConfirmed() { // it may only be slow
		b.hangs.excuse(now)
		b.hangs.drop()
	}
	b.hangs.count(0, 1, now)
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
