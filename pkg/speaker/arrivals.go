package speaker

import (
	"time"

	"github.com/fairlead/fairlead/pkg/plan"
)

// recordWhenVIPsMovedHere records for each VIP when this node started to receive connections that another node handled
// before. That happens when this node takes a VIP over, or when the set of nodes that announce a BGP VIP changes. The
// VIPs for which it happened within the last plan.ArrivalPeriod are also stored in s.vipNamesRecentlyMovedHere.
func (s *Speaker) recordWhenVIPsMovedHere(now time.Time) {
	s.vipNamesRecentlyMovedHere = map[string]bool{}
	for was, r := range s.vipStates.oldAndNewRows() {
		takesOver := r.heldByThisNode && !was.heldByThisNode
		getsOtherFlows := r.bgpRoute.Served && (!was.bgpRoute.Served || r.candidateNodes != was.candidateNodes)
		if was != noRow && (takesOver || getsOtherFlows) {
			r.movedHereAt = now
		}
		if !r.movedHereAt.IsZero() && now.Sub(r.movedHereAt) < plan.ArrivalPeriod {
			s.vipNamesRecentlyMovedHere[r.vip.Name] = true
		}
	}
}
