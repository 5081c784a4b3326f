package gateway

import (
	"time"
)

// Outage keeps a VIP on its holder while no candidate can reach the VIP's gateway. Nodes notice at slightly different
// times that a router has failed or recovered, so without it the VIP would move for nothing and break connections.
type Outage struct {
	// Keeps is true if the holder remains a candidate although it cannot reach the gateway.
	Keeps bool
	// Until is set once another candidate reaches the gateway again. The holder must reach the gateway too by that
	// time, or it loses the VIP. Until is zero while no candidate reaches the gateway.
	Until time.Time
}

// Next returns the new state for a holder that cannot reach the gateway. elsewhere is true if another candidate can.
// interval is the time between two probes.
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
