package healthcheck

import (
	"errors"
	"syscall"
	"time"
)

// Presence tells from TCP checks whether a backend that only finishes its connections is still there. Unlike for its health,
// a refusal counts as a sign of life, because many servers stop listening before their connections end.
type Presence struct {
	failures      int
	refusingSince time.Time
}

// Record takes note of the result of a check.
func (p *Presence) Record(err error) {
	switch {
	case err == nil:
		*p = Presence{}
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		p.failures = 0
		if p.refusingSince.IsZero() {
			p.refusingSince = time.Now()
		}
	case !errors.Is(err, ErrNotMade):
		p.failures++
	}
}

// Failures returns how many checks in a row got no answer.
func (p *Presence) Failures() int { return p.failures }

// HasRefusedFor reports whether the backend still answers, but has accepted no connection for that long.
func (p *Presence) HasRefusedFor(duration time.Duration) bool {
	return p.failures == 0 && !p.refusingSince.IsZero() && time.Since(p.refusingSince) >= duration
}
