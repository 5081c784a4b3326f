package tickle

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// neighboursFollow is the time in which neighbours and routers change to the next node. Until then clients still
	// open connections through this one.
	neighboursFollow = 200 * time.Millisecond
	// lastMoment is the margin of a busy node before the VIP leaves.
	lastMoment = 300 * time.Millisecond
	// SlowReplies is how long resets wait on a node that goes on passing replies. Its clients hang only if it loses
	// its power in that time.
	SlowReplies = 30 * time.Second
)

// Move says that another node has begun to serve a VIP.
type Move struct {
	VIP *model.VIP
	// Since is when the VIP began to leave. This node expects to have it until Until.
	Since, Until time.Time
}

// Moved tickles the clients on other hosts, for as long as Config.IsLeaving allows it. Some fabrics learn addresses from
// packets, and a later tickle would draw the VIP back. The clients of the service proxy are the exception, because
// their replies leave the node from the VIP anyway.
func (t *Tickler) Moved(moves ...Move) {
	t.moves.add(slices.DeleteFunc(moves, func(m Move) bool { return !hasTCP(m.VIP) })...)
}

func (t *Tickler) handleMoves(ctx context.Context, moves []Move) {
	sleep(ctx, neighboursFollow)
	moves = append(moves, t.moves.take()...)
	until := slices.MinFunc(moves, func(a, b Move) int { return a.Until.Compare(b.Until) }).Until
	since := slices.MaxFunc(moves, func(a, b Move) int { return a.Since.Compare(b.Since) }).Since
	vips := model.VIPs(model.Sorted(model.Map(moves, func(m Move) *model.VIP { return m.VIP }), (*model.VIP).Compare))
	continuing := &batch{Tickler: t, cause: "a VIP moved, and the connections only survive if the new node picks the same backend"}
	breaking := &batch{Tickler: t, cause: "a VIP moved, which breaks the connections"}
	proxied := &batch{Tickler: t, cause: "a VIP moved to another node, which breaks the connections that kube-proxy or its replacement " +
		"was forwarding"}
	isLocal := t.localClients(ctx)
	t.eachAffected(ctx, vips, func(c model.Connection) {
		switch {
		case isLocal(c): // its answer would stay on this node: see Released
		case hasSNATToVIP(c):
			continuing.add(c)
		case vips.Find(c.To.Addr()).UsesServiceProxy(c.Frontend()):
			proxied.add(c)
		default:
			breaking.add(c)
		}
	})
	// This node still passes the replies to requests in flight, and a reset would cut them. So resets come as late as a
	// node with half the pace can afford, even if that leaves time for only one round.
	lead := lastMoment + 2*time.Duration(breaking.found+continuing.found)*time.Second/packetsPerSecond
	continuing.start(ctx, func() { continuing.send(ctx, t.IsLeaving) })
	breaking.start(ctx, func() {
		sleep(ctx, time.Until(until)-lead)
		breaking.send(ctx, t.IsLeaving)
	})
	// The service proxy passes replies without the VIP. A speaker that ends tickles at once.
	proxied.start(ctx, func() {
		sleep(ctx, SlowReplies-time.Since(since))
		hasReturned := cached(t.stays)
		proxied.drop(func(c client) bool { return hasReturned(c.frontend.Addr()) })
		proxied.send(ctx, func(vip netip.Addr) bool { return !t.stays(vip) })
	})
}

// eachAffected visits the connections to some VIPs whose replies depend on this node.
func (t *Tickler) eachAffected(ctx context.Context, vips model.VIPs, visit func(model.Connection)) {
	vips = model.Sorted(vips, (*model.VIP).Compare)
	all, err := t.Kernel.Tracked(time.Now().Add(trackedWithin), func(c model.Connection) {
		if dependsOnHolder(vips.Find(c.To.Addr()), c) {
			visit(c)
		}
	})
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot list the idle TCP clients that must be prompted to reconnect (with a tickle ACK), "+
			"so some of their connections may hang")
	} else if !all {
		klog.FromContext(ctx).Info("Could not read the whole conntrack table in time, so some idle TCP clients are not prompted to reconnect "+
			"and may hang", "within", trackedWithin)
	}
}

// dependsOnHolder reports whether a connection needs the NAT of its node. The VIP may be nil.
func dependsOnHolder(vip *model.VIP, c model.Connection) bool {
	switch {
	case !isFrontend(vip, c.Frontend()):
		return false
	case c.Client.Addr() == vip.Addr:
		return true
	case c.Backend == c.To: // DSR
		return false
	case isTransparent(vip, c):
		return false
	}
	// A stray ACK earns a reset. So an entry without a reply is an idle connection from an earlier holder.
	return c.Replied || hasSNATToVIP(c)
}

// hasSNATToVIP reports whether the replies go to whichever node holds the VIP.
func hasSNATToVIP(c model.Connection) bool { return c.SourceIP == c.To.Addr() }

// isFrontend is false for the ports of other programs at the address. The VIP may be nil.
func isFrontend(vip *model.VIP, port model.Frontend) bool {
	if vip == nil {
		return false
	}
	_, balanced := vip.VirtualService(port)
	inRange := func(r model.PortRange) bool { return r.Contains(port) }
	return balanced || slices.Contains(vip.ServiceProxyFrontends, port) || slices.ContainsFunc(vip.PortRanges, inRange)
}

// hasTCP reports whether a VIP has a TCP frontend. The VIP may be nil.
func hasTCP(vip *model.VIP) bool {
	if vip == nil {
		return false
	}
	return slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool { return carriesTCP(vip, s.Frontend) }) ||
		slices.ContainsFunc(vip.ServiceProxyFrontends, func(f model.Frontend) bool { return f.Proto == model.TCP })
}

// carriesTCP reports whether a virtual service has TCP connections. One with a mark may serve several protocols.
func carriesTCP(vip *model.VIP, service model.Frontend) bool {
	follows := func(r model.PortRange) bool { return r.Proto == model.TCP && r.Leader == service.ByAddress() }
	return service.Proto == model.TCP || service.Mark != 0 && slices.ContainsFunc(vip.PortRanges, follows)
}

func (t *Tickler) serves(vip netip.Addr) bool { return t.Served(vip) != nil }

func (t *Tickler) stays(vip netip.Addr) bool { return t.serves(vip) && !t.IsLeaving(vip) }
