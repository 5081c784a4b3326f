package routing

import (
	"cmp"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// maxPublishedWithheld is the maximum number of withheld (wanted but not announced) routes per IP family that a
// heartbeat lists. If there are more and no route of the family is announced, one entry stands for the whole family,
// because the cause is usually the same.
const maxPublishedWithheld = 32

// FillBlocked marks the routes that must not be announced, because the kernel rejected the VIP or the VIP has no
// backends. It reports whether the set of VIPs without backends has changed.
func (r *Announcer) FillBlocked(refused model.Failures) (changed bool) {
	for v := range r.wantedRoutes() {
		idle := v.VIP.Spec.WithdrawWithoutBackends && !v.Plan.HasBackends()
		changed = changed || v.Route.lacksBackends != idle
		v.Route.lacksBackends = idle
		v.Route.blockedReason = ""
		if err := refused[v.Addr]; err != nil {
			v.Route.blockedReason = err.Error()
		} else if v.Failed && !v.Routed {
			v.Route.blockedReason = reason.Unfit.For().String() // use a fixed text: the error may be too long for a heartbeat
		} else if idle {
			v.Route.blockedReason = reason.Idle.Sentence
		}
	}
	return changed
}

// fillWithheld sets Route.Withheld for each route that the node should announce but does not.
func (r *Announcer) fillWithheld() {
	unsent := r.config.Router.Withheld()
	for v := range r.wantedRoutes() {
		v.Route.Withheld = v.Route.blockedReason
		if err := cmp.Or(unsent[v.Addr], unsent[v.Route.Aggregate.Addr()]); err != nil {
			v.Route.Withheld = err.Error()
		}
	}
}

// Withheld returns the routes that the node should announce but does not, with the reasons, for its heartbeat.
func (r *Announcer) Withheld() (all []model.VIPProblem) {
	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		var list []model.VIPProblem
		announcesAny := false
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
