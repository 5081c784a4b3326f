package speaker

import (
	"time"

	"github.com/fairlead/fairlead/pkg/plan"
)

// fillVIPArrivalTimes records when this node starts to receive connections that another node handled before: it has just taken over a
// VIP, or the announcers of a BGP VIP have changed. It also computes plan.Snapshot.Arriving.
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
