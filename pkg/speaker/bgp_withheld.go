package speaker

import (
	"cmp"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// publishedWithheld limits the withheld routes of each family in a heartbeat. If more are withheld, the
// cause is mostly the family, and one entry stands for all.
const publishedWithheld = 32

// fillBlocked marks the routes whose VIPs the kernel refused, or that lack backends. The result says whether
// other VIPs than before lack backends.
func (r *routing) fillBlocked(outcome datapath.Outcome) (changed bool) {
	for v := range r.routes() {
		idle := v.vip.Spec.WithdrawWithoutBackends && !v.planned().HasBackends()
		changed = changed || v.route.lacksBackends != idle
		v.route.lacksBackends = idle
		v.route.blocked = ""
		if err := outcome.RoutedFailures[v.addr]; err != nil {
			v.route.blocked = err.Error()
		} else if v.failure != "" {
			v.route.blocked = reason.Unfit.For().String() // the error may be too long for a heartbeat
		} else if idle {
			v.route.blocked = reason.Idle.Sentence
		}
	}
	return changed
}

// fillWithheld marks the routes that the node should announce, and does not.
func (r *routing) fillWithheld() {
	unsent := r.bgp.Router.Withheld()
	for v := range r.routes() {
		v.route.withheld = v.route.blocked
		if err := cmp.Or(unsent[v.addr], unsent[v.route.Aggregate.Addr()]); err != nil {
			v.route.withheld = err.Error()
		}
	}
}

// withheldOf lists the withheld routes for the heartbeat.
func withheldOf(rows []*row) (all []model.VIPProblem) {
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var list []model.VIPProblem
		announcesAny := false // routes are announced
		for _, r := range rows {
			switch {
			case !r.route.wanted || r.addr.Is4() != family.Is4():
			case r.route.withheld == "":
				announcesAny = true
			default:
				list = append(list, model.VIPProblem{VIP: r.addr, Reason: r.route.withheld})
			}
		}
		if len(list) > publishedWithheld && !announcesAny {
			list = []model.VIPProblem{{VIP: family, Reason: list[0].Reason}}
		}
		all = append(all, list[:min(len(list), publishedWithheld)]...)
	}
	return all
}
