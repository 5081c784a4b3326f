// Package tick aligns the periodic work of a process, so that one wake-up serves several tasks. In an idle process,
// waking up costs more CPU than the work itself.
//
// A tick occurs whenever the wall clock time is a multiple of its period. So a 1 s tick coincides with a 100 ms tick,
// and nodes with synchronized clocks receive each other's messages while they are awake anyway. Correctness does not
// depend on the wall clock: a wait never exceeds its period, even if the clock is changed.
package tick

import (
	"context"
	"iter"
	"sync"
	"time"
)

// Clock delivers the ticks of all periods from a single timer. The timer stops while no goroutine is waiting.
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

// Share returns a context that carries a Clock, so that all goroutines that use the context share one timer.
func Share(ctx context.Context) context.Context {
	return context.WithValue(ctx, clockKey{}, From(ctx))
}

// From returns the Clock that Share has stored in the context, or a new Clock if there is none.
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

// strike closes the channels of the ticks that are due, and drops the periods for which no goroutine was waiting.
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

// Until returns the time until the next tick of a period. The result is greater than 0, and at most period.
func Until(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}

// Every yields true at each tick of a period, and false whenever signal receives, until the context is canceled. Ticks
// that are missed during a stall or a slow iteration are merged into one. signal may be nil.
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
