package speaker

import (
	"time"

	"github.com/fairlead/fairlead/pkg/plan"
)

// fillVIPArrivalTimes records for each VIP when this node started to receive connections that another node handled
// before. That happens when the node takes a VIP over, or when the set of nodes that announce a BGP VIP changes. It
// also collects the VIPs that arrived within plan.ArrivalPeriod in s.arrivingVIPs.
func (s *Speaker) fillVIPArrivalTimes(now time.Time) {
	s.arrivingVIPs = map[string]bool{}
	for was, r := range s.table.rowPairs() {
		takesOver := r.held && !was.held
		getsOtherFlows := r.route.Served && (!was.route.Served || r.candidacy != was.candidacy)
		if was != noRow && (takesOver || getsOtherFlows) {
			r.movedHereAt = now
		}
		if !r.movedHereAt.IsZero() && now.Sub(r.movedHereAt) < plan.ArrivalPeriod {
			s.arrivingVIPs[r.vip.Name] = true
		}
	}
}
