package tickle

import (
	"context"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// With Transparent the next node chooses the pod of a connection at its first packet there. It chooses as this node did
// only while the pods are the same, and a drain changes them within seconds. A tickle brings that packet in time.

// maxDiverted leaves memory for the clients that would hang without their reset.
const maxDiverted = maxRemembered / 2

// Diverted says that the clients of some VIPs now reach other nodes. It tickles those of Transparent, for as long as
// Config.IsLeaving allows it.
func (t *Tickler) Diverted(vips ...*model.VIP) {
	t.diversions.add(slices.DeleteFunc(vips, func(vip *model.VIP) bool { return !hasTransparentTCP(vip) })...)
}

func (t *Tickler) handleDiversions(ctx context.Context, vips []*model.VIP) {
	sleep(ctx, neighboursFollow)
	diverted := model.VIPs(model.Sorted(append(vips, t.diversions.take()...), (*model.VIP).Compare))
	// IPVS also lists the clients inside the cluster. They are masqueraded, and an early tickle would cut their replies.
	masqueraded := map[client]bool{}
	t.eachAffected(ctx, diverted, func(c model.Connection) {
		if hasTunnels(diverted.Find(c.To.Addr()), c.Frontend()) {
			masqueraded[client{c.Client, c.To}] = true
		}
	})
	b := &batch{Tickler: t, cause: "a VIP moved, and the connections only survive if the new node picks the same pod"}
	isLocal := t.localClients(ctx)
	lost := t.LongTerminating()
	var all bool
	all, b.err = t.Kernel.Balanced(time.Now().Add(balancedWithin), func(c model.Connection) {
		switch {
		case !hasTunnels(diverted.Find(c.To.Addr()), c.Frontend()), masqueraded[client{c.Client, c.To}], isLocal(c):
		case lost[c.Backend.Addr()]: // a tickle could only cut its reply, and the pod's own FIN tells a client that waits
		case len(b.clients) < maxDiverted:
			b.add(c)
		default:
			b.found++
		}
	})
	if !all && b.err == nil {
		klog.FromContext(ctx).Info("Could not read the whole IPVS connection table in time, so some idle TCP clients of ports in forwarding "+
			"mode Transparent are not prompted to reconnect and may hang", "within", balancedWithin)
	}
	b.start(ctx, func() { b.send(ctx, t.IsLeaving) })
}

// isTransparent reports whether a connection to a pod of this node will go on through a tunnel.
func isTransparent(vip *model.VIP, c model.Connection) bool {
	return !c.DNAT && c.SourceIP == c.Client.Addr() && hasTunnels(vip, c.Frontend())
}

// hasTunnels reports whether a port has the forwarding Transparent. The VIP may be nil.
func hasTunnels(vip *model.VIP, port model.Frontend) bool {
	if vip == nil {
		return false
	}
	leader := vip.LeaderOf(port)
	return slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool { return s.ByAddress() == leader && isForTunnels(s) })
}

// hasTransparentTCP is like hasTCP for the frontends with the forwarding Transparent.
func hasTransparentTCP(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool {
		return isForTunnels(s) && carriesTCP(vip, s.Frontend)
	})
}

func isForTunnels(s model.VirtualService) bool { return s.Mark != 0 && !s.Mark.IsRange() }
