package tickle

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles local clients, which are the processes and pods of this node. Local clients use this node's IPVS
// only while this node has the VIP. Their connections therefore break when the VIP arrives or leaves. Each holder
// sends tickle ACKs to its own local clients, and these tickle ACKs do not leave the node.

const (
	// afterArrival is the delay between a VIP's arrival and the tickle ACKs to local clients. A shorter delay could
	// reset connections before the takeover is complete and the replies in flight have arrived. A longer delay leaves
	// idle clients hanging.
	afterArrival = 1500 * time.Millisecond
	// establishedTimeout is the conntrack timeout that keepIdleConnections sets. It is the kernel's default for an
	// established TCP connection. An entry does not really live that long, because IPVS deletes it when the IPVS
	// connection expires.
	establishedTimeout = 120 * time.Hour
)

// release says that a VIP has left this node. isLost is true if it left without a transfer.
type release struct {
	vip    *model.VIP
	isLost bool
}

// Released reports that VIPs have left this node. Their clients on this node get tickle ACKs as soon as another node
// serves the VIPs.
func (t *Tickler) Released(vips ...*model.VIP) { t.addReleases(vips, false) }

func (t *Tickler) addReleases(vips []*model.VIP, isLost bool) {
	vips = slices.DeleteFunc(vips, func(vip *model.VIP) bool { return !hasTCPFrontend(vip) })
	t.releasedVIPs.add(model.Map(vips, func(vip *model.VIP) release { return release{vip, isLost} })...)
}

func (t *Tickler) handleReleases(ctx context.Context, releases []release) {
	lost := map[netip.Addr]*model.VIP{}
	for _, r := range releases {
		if r.isLost {
			lost[r.vip.Addr] = r.vip
		}
	}
	b := t.newNotice("a VIP moved away from this node, and clients on this node were connected to it")
	remote := t.newNotice("a VIP left this node without a handover")
	masqueraded := t.newNotice("a VIP left this node, which has masqueraded connections of a port in forwarding mode Transparent")
	isLocal := t.localClientMatcher(ctx)
	vips := model.VIPs(model.Sorted(model.Map(releases, func(r release) *model.VIP { return r.vip }), (*model.VIP).Compare))
	t.eachNATedConnection(ctx, vips, func(c model.Connection) {
		if isLocal(c) && !isDNATedByKubeProxy(c) {
			b.add(c)
		}
		if !isLocal(c) && hangsAfterFailover(lost[c.To.Addr()], c) {
			remote.add(c)
		}
		if !isLocal(c) && mayReturnThroughTunnel(vips.Find(c.To.Addr()), c) {
			masqueraded.add(c)
		}
	})
	remote.start(ctx, t.afterFailover())
	masqueraded.start(ctx, schedule{notBefore: time.Now().Add(afterFlush), allowed: t.ServedElsewhere})
	b.start(ctx, schedule{
		notBefore: time.Now().Add(t.LateReplies),
		waitFor:   func(vip netip.Addr) bool { return t.servesVIP(vip) || t.ServedElsewhere(vip) },
		// A VIP is still a local address if it has returned, on a DSR backend, and with kube-proxy in ipvs mode.
		needless: func(vip netip.Addr) bool { return !t.ServedElsewhere(vip) || t.Kernel.IsLocal(vip) },
		prepare: func() {
			// The PROXY protocol relay would send its clients resets from a VIP that this node no longer has.
			b.destroySockets(ctx, func(s model.Socket) bool { return s.User == model.RelayUser })
			b.deleteConntrackEntries()
		},
		allowed: func(netip.Addr) bool { return true },
	})
}

// isDNATedByKubeProxy reports whether kube-proxy has DNATed a local client's connection directly to a pod. Such a
// connection is not affected when the VIP moves.
func isDNATedByKubeProxy(c model.Connection) bool {
	vip := c.To.Addr()
	return c.DNAT && c.Backend.Addr() != vip && c.Client.Addr() != vip
}

type vipArrival struct {
	at          time.Time
	vips        []netip.Addr
	connections []model.Connection
}

// Arrived reports that VIPs have moved to this node. Processes and pods on this node that were connected to them
// through the previous node then get tickle ACKs from this node. The previous node's tickle ACKs cannot reach these
// clients, because the kernel drops incoming packets whose source, the VIP, is now a local address.
func (t *Tickler) Arrived(vips []netip.Addr, connections []model.Connection) {
	t.arrivals.add(vipArrival{time.Now(), vips, connections})
}

func (t *Tickler) handleArrivals(ctx context.Context, arrivals []vipArrival) {
	sleep(ctx, afterArrival-time.Since(arrivals[0].at))
	b := t.newNotice("a VIP moved to this node, and clients on this node were connected to it")
	isLocal := t.localClientMatcher(ctx)
	withSNAT := map[netip.Addr]bool{}
	for _, a := range append(arrivals, t.arrivals.take()...) {
		for _, c := range a.connections {
			if c.Replied && isFrontend(t.Served(c.To.Addr()), c.Frontend()) && isLocal(c) {
				b.add(c)
			}
		}
		for _, vip := range a.vips {
			if usesSNATToVIP(t.Served(vip)) {
				withSNAT[vip] = true
			}
		}
	}
	// Connections from the VIP itself did not go through the previous holder, so they need no tickle ACK.
	b.drop(recipient.hasVIPAsSource)
	b.start(ctx, schedule{prepare: b.refreshIPv6Routes, allowed: t.servesVIP})
	if len(withSNAT) > 0 {
		t.wg.Go(func() { t.keepIdleConnections(ctx, withSNAT) })
	}
}

// usesSNATToVIP reports whether TCP connections to the VIP's backends are SNATed to the VIP. vip may be nil.
func usesSNATToVIP(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.SNATs, func(s model.SNAT) bool { return s.Proto == model.TCP && s.Source == model.FromVIP })
}

// keepIdleConnections extends the conntrack timeout of idle connections that have moved to this node with their VIP.
// This node has seen only one packet of such a connection: the ACK with which the client responded to the previous
// node's tickle ACK. An idle backend does not reply to that, so conntrack would drop the entry after five minutes
// (nf_conntrack_tcp_timeout_unacknowledged). The backend's next message would then be lost.
func (t *Tickler) keepIdleConnections(ctx context.Context, vips map[netip.Addr]bool) {
	sleep(ctx, t.LongestTransfer)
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

// localClientMatcher returns a function that reports whether a connection comes from a process or pod on this node. The
// function reads the node's routes when it first needs them.
func (t *Tickler) localClientMatcher(ctx context.Context) func(model.Connection) bool {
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
