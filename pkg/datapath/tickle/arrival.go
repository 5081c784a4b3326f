package tickle

import (
	"context"
	"net/netip"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles VIPs that have moved to this node.

const (
	// afterArrival is the delay between a VIP's arrival and the tickles to local clients. A shorter delay could reset
	// connections before the takeover is complete and the replies in flight have arrived. A longer one leaves clients hanging.
	afterArrival = 1500 * time.Millisecond
	// establishedTimeout is the conntrack timeout that keepIdleConnections sets. It is the kernel's default for an
	// established TCP connection. An entry does not really live that long, because IPVS deletes it when the IPVS
	// connection expires.
	establishedTimeout = 120 * time.Hour
)

type arrival struct {
	at          time.Time
	vips        []netip.Addr
	connections []model.Connection
}

// Arrived reports that VIPs have moved to this node. Local clients that were connected through the previous node are then
// tickled. The previous node cannot reach them, because the kernel drops incoming packets whose source is a local address.
func (t *Tickler) Arrived(vips []netip.Addr, connections []model.Connection) {
	t.arrivals.add(arrival{time.Now(), vips, connections})
}

func (t *Tickler) handleArrivals(ctx context.Context, arrivals []arrival) {
	model.Sleep(ctx, afterArrival-time.Since(arrivals[0].at))

	n := t.newNotice("a VIP moved to this node, and clients on this node were connected to it")
	isLocal := t.localClientMatcher(ctx)
	withSNAT := map[netip.Addr]bool{}
	for _, a := range append(arrivals, t.arrivals.take()...) {
		for _, c := range a.connections {
			if c.Replied && isFrontend(t.Served(c.To.Addr()), c.Frontend()) && isLocal(c) {
				n.add(c)
			}
		}
		for _, vip := range a.vips {
			if usesSNATToVIP(t.Served(vip)) {
				withSNAT[vip] = true
			}
		}
	}

	// Connections from the VIP itself did not go through the previous holder.
	n.drop(recipient.hasVIPAsSource)
	n.start(ctx, schedule{prepare: n.refreshIPv6Routes, allowed: t.servesVIP})
	if len(withSNAT) > 0 {
		t.wg.Go(func() { t.keepIdleConnections(ctx, withSNAT) })
	}
}

// keepIdleConnections extends the conntrack timeout of idle connections that have moved to this node with their VIP.
// This node has seen only one packet of such a connection: the ACK with which the client responded to the previous
// node's tickle. An idle backend does not reply to that, so conntrack would drop the entry after five minutes
// (nf_conntrack_tcp_timeout_unacknowledged). The backend's next message would then be lost.
func (t *Tickler) keepIdleConnections(ctx context.Context, vips map[netip.Addr]bool) {
	model.Sleep(ctx, t.LongestTransfer)
	t.prolongUnreplied(ctx, func(c model.Connection) bool { return vips[c.To.Addr()] && hasSNATToVIP(c) })
}

// prolongUnreplied extends the conntrack timeout of the matching connections whose backend has sent nothing yet.
func (t *Tickler) prolongUnreplied(ctx context.Context, match func(model.Connection) bool) {
	if ctx.Err() != nil {
		return
	}
	isIdle := func(c model.Connection) bool { return !c.Replied && match(c) }
	if err := t.Kernel.Prolong(isIdle, establishedTimeout); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot extend the timeout of resumed connections. Idle ones may hang after five minutes")
	}
}
