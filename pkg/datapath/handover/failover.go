package handover

import (
	"context"
	"net/netip"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// A failed holder may only have paused, or have lost its link for a moment. So a failover also starts a handover.
//
// The new holder passes packets to the old holder at once. It sends no probes until it hears the old holder's speaker again.
// If the speaker stays silent for too long, the new holder resets the connections.
//
// The old holder answers probes only after it has learned of the failover. That can take seconds, because a pause may stall
// the connection to the API server. Meanwhile the old holder still has the VIP, and serves the passed packets. So the probes wait.
//
// The old holder cannot know whether it has returned in time. So its heartbeat reports the handover only after the new holder's
// heartbeat does. Until then the old holder sends tickles directly to the clients, because the new holder might drop them.
//
// Nobody has asked for such a move, so the handover has no deadline. The old holder sets one when it is cordoned or in maintenance,
// and the new holder follows its heartbeat.

const (
	// returnTimeouts is how many failover timeouts the new holder waits for the old one after the first, and maxReturnWait limits that
	// time. With less, a short pause breaks connections. With more, clients wait longer for their reset after a real failure.
	returnTimeouts, maxReturnWait = 4.5, 1800 * time.Millisecond
	// maxMissesAfterWait replaces maxMisses for the first probes after that wait, so that a broken path ends in a reset within 4 s.
	maxMissesAfterWait = 6
	// silentAgainAfter is how long a returned holder may be silent before the probes start anyway. It exceeds the second
	// between two keepalives.
	silentAgainAfter = 2 * time.Second
	// checkUsageEvery is long, because conntrack may be large. Two periods must fit into the five minutes for which conntrack
	// remembers a connection without a reply (nf_conntrack_tcp_timeout_unacknowledged).
	checkUsageEvery = 2 * time.Minute
)

// Absence is the time in which a failed holder may return. The handovers and the backends of that node wait for the same one.
// The zero value means that nobody waits.
type Absence struct {
	Node string
	// Since is when this node took over. ReturnBy is zero if the old holder's speaker had not gone silent by then.
	Since, ReturnBy time.Time
}

// NewAbsence returns the absence of a holder whose speaker has not responded for the time awayFor.
func NewAbsence(node string, awayFor, failoverTimeout time.Duration, now time.Time) Absence {
	a := Absence{Node: node, Since: now}
	if awayFor >= failoverTimeout/2 {
		allowed := failoverTimeout + min(time.Duration(returnTimeouts*float64(failoverTimeout)), maxReturnWait)
		a.ReturnBy = now.Add(max(allowed-awayFor, 0))
	}
	return a
}

// IsSilent reports whether the holder's speaker was silent at the takeover.
func (a Absence) IsSilent() bool { return !a.ReturnBy.IsZero() }

// IsTooLong reports whether the deadline had already passed at the takeover.
func (a Absence) IsTooLong() bool { return a.IsSilent() && !a.ReturnBy.After(a.Since) }

// HasEnded reports whether the holder has returned. heardWithin is like Config.HeardWithin.
func (a Absence) HasEnded(now time.Time, heardWithin func(node string, within time.Duration) bool) bool {
	return !a.IsSilent() || heardWithin(a.Node, now.Sub(a.Since))
}

// mayBeUnaware reports whether a holder has returned, but has not yet rejoined the election. The function isHeard
// reports whether a node still responds.
func (p *passing) mayBeUnaware(now time.Time, isHeard func(node string) bool) bool {
	return p.report == revoked && now.Sub(p.startedAt) < reportWithin && isHeard(p.node)
}

// checkReturns finds the old holders that have returned, and ends the handovers of those that have missed their deadline. It
// reports whether there are any.
func (t *Tracker) checkReturns(ctx context.Context) (changed bool) {
	overdue, anyReturned := t.findReturns()
	if len(overdue) == 0 {
		return anyReturned
	}

	// These clients have waited long enough, so there is no time to read the conntrack table.
	connections, err := t.config.Kernel.RecentlyPassed()
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot list the connections that wait for a failed node, so their clients get a reset only when they send again")
	}
	byVIP := model.IndexBy(connections, func(c model.Connection) netip.Addr { return c.To.Addr() })

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range overdue {
		p.enter(resetting, noReturn, time.Now())
		t.queuePrompts(p, byVIP[p.VIP])
	}
	return true
}

// findReturns ends the wait for the old holders that have returned, and lists the handovers of those that are too late.
func (t *Tracker) findReturns() (overdue []*passing, anyReturned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	hasReturned := model.Memoize(func(a Absence) bool { return a.HasEnded(time.Now(), t.config.HeardWithin) })
	for _, all := range t.passing {
		for _, p := range all {
			switch {
			case p.phase != waiting:
			case hasReturned(p.absence):
				p.enter(p.wanted, "", now)
				anyReturned = true
			case !now.Before(p.absence.ReturnBy):
				overdue = append(overdue, p)
			}
		}
	}
	return overdue, anyReturned
}

// checkUsage looks after the handovers without a deadline. It keeps their quiet clients in conntrack, because this node must
// tickle them if the old holder fails. It also ends the handovers that pass no connection. The old holder cannot tell: it counts
// the connections that this node has reset until their idle timeout, which is a day.
func (t *Tracker) checkUsage(ctx context.Context) {
	due := t.dueForUsageCheck(time.Now())
	if len(due) == 0 {
		return
	}
	isUsed, err := t.config.Kernel.ProlongPassed(2 * model.HandoverPeriod)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot check whether the previous holders of VIPs still have connections, will retry")
		return
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range due {
		if !isUsed[p.VIP] && time.Since(p.startedAt) >= model.HandoverPeriod {
			p.enter(listing, NotKept, time.Now())
		}
	}
}

func (t *Tracker) dueForUsageCheck(now time.Time) (due []*passing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.usageCheckedAt) < checkUsageEvery {
		return nil
	}
	for _, all := range t.passing {
		for _, p := range all {
			if p.Until.IsZero() && now.Sub(p.startedAt) >= checkUsageEvery {
				due, t.usageCheckedAt = append(due, p), now
			}
		}
	}
	return due
}

// untilNextTick returns tickEvery, or the time until an earlier deadline of an old holder.
func (t *Tracker) untilNextTick() time.Duration {
	now, wait := time.Now(), tickEvery
	for _, all := range t.passing {
		for _, p := range all {
			if p.phase == waiting {
				wait = min(wait, p.absence.ReturnBy.Sub(now))
			}
		}
	}
	return wait
}
