package tickle

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// The programs and pods of a node use its own IPVS for exactly as long as the node has the VIP. So each of the two nodes
// of a move tickles its own. These packets do not leave the node.

const (
	// afterArrival leaves time for the takeover, and for replies in flight.
	afterArrival = 1500 * time.Millisecond
	// establishedTimeout is the default of conntrack. IPVS removes the entry earlier, together with its own.
	establishedTimeout = 120 * time.Hour
)

// Released tells the node's own clients of VIPs that have left it, once another node serves these VIPs.
func (t *Tickler) Released(vips ...*model.VIP) {
	t.releases.add(slices.DeleteFunc(vips, func(vip *model.VIP) bool { return !hasTCP(vip) })...)
}

func (t *Tickler) handleReleases(ctx context.Context, vips []*model.VIP) {
	b := &batch{Tickler: t, cause: "a VIP moved away from this node, and clients on this node were connected to it"}
	isLocal := t.localClients(ctx)
	used := map[netip.Addr]bool{}
	t.eachAffected(ctx, vips, func(c model.Connection) {
		if isLocal(c) && !staysWithServiceProxy(c) {
			b.add(c)
			used[c.To.Addr()] = true
		}
	})
	b.start(ctx, func() {
		sleep(ctx, t.LateReplies)
		await(ctx, func() bool { return t.anyHasNode(used) })
		// The VIP may have returned. A DSR backend and kube-proxy in ipvs mode keep the address anyway.
		isGone := cached(func(vip netip.Addr) bool { return t.ServedElsewhere(vip) && !t.Kernel.IsLocal(vip) })
		b.drop(func(c client) bool { return !isGone(c.frontend.Addr()) })
		// The relay's clients have had their tickles, and the relay would send them resets from an address that is gone.
		b.destroySockets(ctx, func(s model.Socket) bool { return s.User == model.RelayUser })
		b.forgetNAT()
		b.send(ctx, isGone)
	})
}

// staysWithServiceProxy reports whether the service proxy leads a local client to a pod, wherever the VIP is.
func staysWithServiceProxy(c model.Connection) bool {
	vip := c.To.Addr()
	return c.DNAT && c.Backend.Addr() != vip && c.Client.Addr() != vip
}

func (t *Tickler) anyHasNode(vips map[netip.Addr]bool) bool {
	for vip := range vips {
		if t.serves(vip) || t.ServedElsewhere(vip) {
			return true
		}
	}
	return false
}

// forgetNAT deletes the clients' entries in conntrack, which expect the replies from the backend and not from the VIP.
func (b *batch) forgetNAT() {
	if len(b.clients) == 0 {
		return
	}
	listed := model.SetOf(b.clients)
	err := b.Kernel.Forget(func(c model.Connection) bool { return c.Backend != c.To && listed[client{c.Client, c.To}] })
	b.err = cmp.Or(b.err, err)
}

type arrival struct {
	at          time.Time
	vips        []netip.Addr
	connections []model.Connection
}

// Arrived tells the node's own clients of VIPs that have come to it. Their connections led to the last holder, whose
// tickles this node drops as martians.
func (t *Tickler) Arrived(vips []netip.Addr, connections []model.Connection) {
	t.arrivals.add(arrival{time.Now(), vips, connections})
}

func (t *Tickler) handleArrivals(ctx context.Context, arrivals []arrival) {
	sleep(ctx, afterArrival-time.Since(arrivals[0].at))
	b := &batch{Tickler: t, cause: "a VIP moved to this node, and clients on this node were connected to it"}
	isLocal := t.localClients(ctx)
	withSNAT := map[netip.Addr]bool{}
	for _, a := range append(arrivals, t.arrivals.take()...) {
		for _, c := range a.connections {
			if c.Replied && isFrontend(t.Served(c.To.Addr()), c.Frontend()) && isLocal(c) {
				b.add(c)
			}
		}
		for _, vip := range a.vips {
			if isSourceIP(t.Served(vip)) {
				withSNAT[vip] = true
			}
		}
	}
	b.drop(client.isFromVIP) // these never left the node
	b.start(ctx, func() {
		b.reroute()
		b.send(ctx, t.serves)
	})
	if len(withSNAT) > 0 {
		t.work.Go(func() { t.keepIdleConnections(ctx, withSNAT) })
	}
}

// reroute keeps the node's IPv6 sockets from sending their answers to the last holder.
func (b *batch) reroute() {
	isProgram, done := cached(b.Kernel.IsLocal), map[netip.Addr]bool{}
	for _, c := range b.clients {
		if vip := c.frontend.Addr(); vip.Is6() && !done[vip] && isProgram(c.addr.Addr()) {
			done[vip] = true
			b.err = cmp.Or(b.err, b.Kernel.Reroute(vip))
		}
	}
}

// isSourceIP reports whether TCP backends see the VIP, which may be nil.
func isSourceIP(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.SNATs, func(s model.SNAT) bool { return s.Proto == model.TCP && s.Source == model.FromVIP })
}

// keepIdleConnections prolongs the connections that the last holder's tickles have brought here. An idle backend does not
// reply to the client's ACK, and conntrack would forget such an entry after five minutes
// (nf_conntrack_tcp_timeout_unacknowledged). The backend's next message would then be lost.
func (t *Tickler) keepIdleConnections(ctx context.Context, vips map[netip.Addr]bool) {
	sleep(ctx, t.LongestHandover)
	if ctx.Err() != nil {
		return
	}
	isIdle := func(c model.Connection) bool { return vips[c.To.Addr()] && hasSNATToVIP(c) && !c.Replied }
	if err := t.Kernel.Prolong(isIdle, establishedTimeout); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot extend the timeout of connections taken over from another node. Idle ones may hang "+
			"after five minutes")
	}
}

// localClients returns a test for the node's own clients. It reads the routes at its first use.
func (t *Tickler) localClients(ctx context.Context) func(model.Connection) bool {
	networks := sync.OnceValue(func() []netip.Prefix {
		networks, err := t.Kernel.LocalClients()
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot list the TCP connections from this node to VIPs, so some may hang after a VIP moves")
		}
		return networks
	})
	return func(c model.Connection) bool {
		addr := c.Client.Addr()
		return addr == c.To.Addr() || slices.ContainsFunc(networks(), func(p netip.Prefix) bool { return p.Contains(addr) })
	}
}
