package speaker

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/bgp"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// hurryTimeout limits the wait for new sessions. A router may refuse the first attempt after a session.
const hurryTimeout = 6 * time.Second

// depart prepares the routes for a stop that leaves the VIPs in the kernel. Routers keep the routes of an
// ended process whatever BFD says. That is right for a speaker that is replaced, and wrong for a reboot.
func (r *routing) depart(ctx context.Context, parts *[]*plan.Part) {
	if !r.announces() || len(r.peers) == 0 {
		return
	}
	cause := model.StopUnknown
	if r.bgp.WhyStopped != nil {
		cause = r.bgp.WhyStopped(ctx)
	}
	switch logger := klog.FromContext(ctx); cause {
	case model.StopReplaced:
	case model.StopShutdown:
		logger.Info("Withdrawing all BGP routes, because the pod is not replaced: the node shuts down")
		r.withdraw(ctx)
	case model.StopUnknown:
		logger.Info("Preparing the BGP routes for a new speaker and for a reboot")
		if err := r.stepBack(ctx, parts); err != nil {
			logger.Error(err, "Routers may send packets to this node after a reboot", "for", bgp.RestartTime)
		}
	}
}

// stepBack does what suits both a new speaker and a reboot: routers shall keep the routes no longer than
// their hold time. BFD would notice a loss of power sooner than a new speaker starts. So with BFD routers
// shall prefer other nodes at once, where connections continue there.
func (r *routing) stepBack(ctx context.Context, parts *[]*plan.Part) error {
	bfd := slices.ContainsFunc(r.bgp.Router.Sessions(), func(s bgp.Session) bool { return s.BFDUp })
	masqueraded := map[string]bool{}
	if parts != nil {
		for _, part := range *parts {
			masqueraded[part.VIP] = part.Remarks != ""
		}
	}
	moves := func(r route) bool { return bfd && plan.ContinuesElsewhere(r.vip) && !masqueraded[r.vip.Name] }
	fixed := map[netip.Prefix]bool{} // aggregates that must stay for one of their VIPs
	for _, route := range r.routes {
		fixed[route.Aggregate] = fixed[route.Aggregate] || !route.Single && !moves(route)
	}
	stay, move := false, false
	for i, route := range r.routes {
		switch {
		case route.alone && !route.Aggregate.IsValid(): // routers have no other node
		case moves(route) && !fixed[route.Aggregate]:
			r.routes[i].Rank, move = route.Rank+plan.RankStopping, true
		default:
			stay = true
		}
	}
	r.announce(ctx, r.kernel, r.worse)
	if stay {
		ctx, cancel := context.WithTimeout(ctx, hurryTimeout)
		defer cancel()
		if err := r.bgp.Router.Hurry(ctx); err != nil {
			return err
		}
	}
	if stay || move {
		time.Sleep(afterglow) // until the routers have the routes
	}
	return nil
}
