package gateway

import (
	"time"
)

// Outage keeps a VIP on a holder that does not reach the gateway, while no other candidate does. Each node
// notices at another moment that a router has failed or returned, and a move would only break connections.
type Outage struct {
	// Keeps says that the holder stays a candidate.
	Keeps bool
	// Until is when the holder should have an answer, too. It is zero while no other candidate has one.
	Until time.Time
}

// Next returns the state for a holder without an answer. elsewhere says that another candidate has one.
func (o Outage) Next(elsewhere bool, now time.Time, interval time.Duration) Outage {
	switch {
	case !elsewhere:
		return Outage{Keeps: true}
	case o.Keeps && o.Until.IsZero():
		return Outage{Keeps: true, Until: now.Add(missesUntilUncertain * interval)}
	case now.Before(o.Until):
		return o
	}
	return Outage{}
}
