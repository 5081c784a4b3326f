// Package tick lets all regular work of a process share its wake-ups, which cost an idle process more than the work.
//
// A tick comes when the time of day is a multiple of its period. So the ticks of 100 ms include those of a second, and
// nodes with synchronized clocks get each other's messages while they are awake. Nothing depends on the right time of
// day: a wait never exceeds its period, even if somebody sets the clock.
package tick

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Clock serves all periods with one timer. The timer stops when nobody waits.
type Clock struct {
	mu      sync.Mutex
	timer   *time.Timer
	periods map[time.Duration]*nextTick
}

type nextTick struct {
	at      time.Time
	comes   chan struct{}
	awaited bool
}

type clockKey struct{}

// Share returns a context whose users have one Clock.
func Share(ctx context.Context) context.Context {
	return context.WithValue(ctx, clockKey{}, From(ctx))
}

// From returns the Clock of a context from Share, or else a new one.
func From(ctx context.Context) *Clock {
	if c, shared := ctx.Value(clockKey{}).(*Clock); shared {
		return c
	}
	return &Clock{periods: map[time.Duration]*nextTick{}}
}

// Next returns a channel that is closed at the next tick of a period.
func (c *Clock) Next(period time.Duration) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.periods[period] == nil {
		now := time.Now()
		c.periods[period] = after(now, period)
		c.setTimer(now)
	}
	c.periods[period].awaited = true
	return c.periods[period].comes
}

// strike closes the channels that are due. A period that nobody has waited for ends.
func (c *Clock) strike() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	for period, next := range c.periods {
		switch {
		case now.Before(next.at):
		case next.awaited:
			close(next.comes)
			c.periods[period] = after(now, period)
		default:
			delete(c.periods, period)
		}
	}
	c.setTimer(now)
}

func (c *Clock) setTimer(now time.Time) {
	var first time.Time
	for _, next := range c.periods {
		if first.IsZero() || next.at.Before(first) {
			first = next.at
		}
	}
	switch {
	case first.IsZero():
	case c.timer == nil:
		c.timer = time.AfterFunc(first.Sub(now), c.strike)
	default:
		c.timer.Reset(first.Sub(now))
	}
}

func after(now time.Time, period time.Duration) *nextTick {
	return &nextTick{at: now.Add(period - time.Duration(now.UnixNano())%period), comes: make(chan struct{})}
}

// Until returns the time until the next tick of a period. It is more than 0, and the period at most.
func Until(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}

// Every yields true at each tick of a period, and false after each signal, until the context ends. All ticks during
// a stall or a slow loop count as one. signal may be nil.
func Every(ctx context.Context, period time.Duration, signal <-chan struct{}) iter.Seq[bool] {
	return func(yield func(bool) bool) {
		clock := From(ctx)
		next := clock.Next(period)
		for more := true; more; {
			select {
			case <-ctx.Done():
				return
			case <-signal:
				more = yield(false)
			case <-next:
				next = clock.Next(period)
				more = yield(true)
			}
		}
	}
}
