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

const (
	// returnTimeouts is how many failover timeouts the new holder waits for the old one after the first, and maxReturnWait limits that
	// time. With less, a short pause breaks connections. With more, clients wait longer for their reset after a real failure.
	returnTimeouts, maxReturnWait = 4.5, 1800 * time.Millisecond
	// maxMissesAfterWait replaces maxMisses for the first probes after that wait, so that a broken path ends in a reset within 4 s.
	maxMissesAfterWait = 6
	// silentAgainAfter is how long a returned holder may be silent before the probes start anyway. It exceeds the second
	// between two keepalives.
	silentAgainAfter = 2 * time.Second
)

// ReturnDeadline returns until when a failed holder may return, or the zero time if its speaker has not gone silent.
// isTooLate is true if that time has already passed.
func (t *Tracker) ReturnDeadline(old Peer, now time.Time) (deadline time.Time, isTooLate bool) {
	timeout := t.config.FailoverTimeout
	if old.Heard && old.AwayFor < timeout/2 {
		return time.Time{}, false
	}
	left := timeout + min(time.Duration(returnTimeouts*float64(timeout)), maxReturnWait) - old.AwayFor
	return now.Add(left), !old.Heard || left <= 0
}

func (p *passing) awaitsReturn() bool { return !p.returnBy.IsZero() && p.isRunning() }

// mayBeUnaware reports whether a holder has returned, but has not yet rejoined the election. The function isHeard
// reports whether a node still responds.
func (p *passing) mayBeUnaware(now time.Time, isHeard func(node string) bool) bool {
	return p.isRevoked && now.Sub(p.startedAt) < reportWithin && isHeard(p.node)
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
		p.cause, p.Ending, p.endedAt = noReturn, true, time.Now()
		t.queuePrompts(p, byVIP[p.VIP])
	}
	return true
}

// findReturns ends the wait for the old holders that have returned, and lists the handovers of those that are too late.
func (t *Tracker) findReturns() (overdue []*passing, anyReturned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	type failover struct {
		node string
		at   time.Time
	}
	now := time.Now()
	hasReturned := model.Memoize(func(f failover) bool { return t.config.HeardWithin(f.node, time.Since(f.at)) })
	for _, all := range t.passing {
		for _, p := range all {
			switch {
			case !p.awaitsReturn():
			case hasReturned(failover{p.node, p.startedAt}):
				p.returnBy, p.hasWaited, anyReturned = time.Time{}, true, true
			case !now.Before(p.returnBy):
				overdue = append(overdue, p)
			}
		}
	}
	return overdue, anyReturned
}

// untilNextTick returns tickEvery, or the time until an earlier deadline of an old holder.
func (t *Tracker) untilNextTick() time.Duration {
	now, wait := time.Now(), tickEvery
	for _, all := range t.passing {
		for _, p := range all {
			if p.awaitsReturn() {
				wait = min(wait, p.returnBy.Sub(now))
			}
		}
	}
	return wait
}
