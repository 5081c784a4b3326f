package routing

import "github.com/fairlead/fairlead/pkg/plan"

// IsEnding reports whether the route is withdrawn, and the VIP is about to leave the node.
func (r Route) IsEnding() bool { return !r.servedUntil.IsZero() }

// IsOutranked reports whether routers should use other nodes alone. The candidacy may be nil.
func (r Route) IsOutranked(candidacy *plan.Candidacy) bool {
	if !r.Wanted || r.IsEnding() || candidacy == nil {
		return true
	}
	if r.rank == 0 {
		return false
	}
	for _, rank := range candidacy.Ranks {
		if rank < r.rank {
			return true
		}
	}
	return false
}
