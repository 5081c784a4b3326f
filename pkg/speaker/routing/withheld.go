package routing

import (
	"cmp"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// maxPublishedWithheld limits the withheld routes of each family in a heartbeat. If more are withheld, the
// cause is mostly the family, and one entry stands for all.
const maxPublishedWithheld = 32

// FillBlocked marks the routes whose VIPs the kernel refused, or that lack backends. The result says whether
// other VIPs than before lack backends.
func (r *Announcer) FillBlocked(refused model.Failures) (changed bool) {
	for v := range r.wantedRoutes() {
		idle := v.VIP.Spec.WithdrawWithoutBackends && !v.Plan.HasBackends()
		changed = changed || v.Route.lacksBackends != idle
		v.Route.lacksBackends = idle
		v.Route.blockedReason = ""
		if err := refused[v.Addr]; err != nil {
			v.Route.blockedReason = err.Error()
		} else if v.Failed {
			v.Route.blockedReason = reason.Unfit.For().String() // the error may be too long for a heartbeat
		} else if idle {
			v.Route.blockedReason = reason.Idle.Sentence
		}
	}
	return changed
}

// fillWithheld marks the routes that the node should announce, and does not.
func (r *Announcer) fillWithheld() {
	unsent := r.config.Router.Withheld()
	for v := range r.wantedRoutes() {
		v.Route.Withheld = v.Route.blockedReason
		if err := cmp.Or(unsent[v.Addr], unsent[v.Route.Aggregate.Addr()]); err != nil {
			v.Route.Withheld = err.Error()
		}
	}
}

// Withheld lists the withheld routes for the heartbeat.
func (r *Announcer) Withheld() (all []model.VIPProblem) {
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var list []model.VIPProblem
		announcesAny := false // routes are announced
		for v := range r.wantedRoutes() {
			if v.Addr.Is4() != family.Is4() {
				continue
			}
			if v.Route.Withheld == "" {
				announcesAny = true
			} else {
				list = append(list, model.VIPProblem{VIP: v.Addr, Reason: v.Route.Withheld})
			}
		}
		if len(list) > maxPublishedWithheld && !announcesAny {
			list = []model.VIPProblem{{VIP: family, Reason: list[0].Reason}}
		}
		all = append(all, list[:min(len(list), maxPublishedWithheld)]...)
	}
	return all
}
