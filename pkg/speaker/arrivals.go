package speaker

import (
	"time"

	"github.com/fairlead/fairlead/pkg/plan"
)

// fillArrivals notes when connections begin to come from another node: this node has just got a VIP, or a VIP by BGP has
// other announcers. It also sets what plan.Snapshot.Arriving gets.
func (s *Speaker) fillArrivals(now time.Time) {
	s.arrivingVIPs = map[string]bool{}
	for was, r := range s.table.rowPairs() {
		takesOver := r.held && !was.held
		getsOtherFlows := r.route.Served && (!was.route.Served || r.candidacy != was.candidacy)
		if was != noRow && (takesOver || getsOtherFlows) {
			r.arrivedAt = now
		}
		if !r.arrivedAt.IsZero() && now.Sub(r.arrivedAt) < plan.ArrivalPeriod {
			s.arrivingVIPs[r.vip.Name] = true
		}
	}
}
