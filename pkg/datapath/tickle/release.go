package tickle

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles VIPs that have left this node. Local clients use this node's IPVS only while it has the VIP, so their
// connections break. Their tickles do not leave the node.

// afterFlush is how long IPVS needs to forget the masqueraded connections of a VIP that has left. An earlier tickle would
// find the connection still working, and cause no reset.
const afterFlush = 3 * time.Second

// release says that a VIP has left this node. isLost is true if it left without a transfer.
type release struct {
	vip    *model.VIP
	isLost bool
}

// Released reports that VIPs have left this node. Their local clients are tickled as soon as another node serves the VIPs.
func (t *Tickler) Released(vips ...*model.VIP) { t.addReleases(vips, false) }

// Lost is like Released, for VIPs in Layer 2 mode that left without a transfer, or may have left while no speaker ran. Only
// this node knows their clients on other hosts. It lists them before IPVS is flushed, and tickles them, too.
//
// The source of these tickles is a VIP that this node no longer has. A fabric that learns addresses from packets
// therefore sends the client's response to this node, which forwards it to the holder. The holder's next packet corrects
// the fabric.
func (t *Tickler) Lost(vips ...*model.VIP) { t.addReleases(vips, true) }

func (t *Tickler) addReleases(vips []*model.VIP, isLost bool) {
	vips = slices.DeleteFunc(vips, func(vip *model.VIP) bool { return !hasTCPFrontend(vip) })
	t.releases.add(model.Map(vips, func(vip *model.VIP) release { return release{vip, isLost} })...)
}

func (t *Tickler) handleReleases(ctx context.Context, releases []release) {
	lost := map[netip.Addr]*model.VIP{}
	for _, r := range releases {
		if r.isLost {
			lost[r.vip.Addr] = r.vip
		}
	}

	local := t.newNotice("a VIP moved away from this node, and clients on this node were connected to it")
	remote := t.newNotice("a VIP left this node without a handover")
	masqueraded := t.newNotice("a VIP left this node, which has masqueraded connections of a port in forwarding mode Transparent")
	isLocal := t.localClientMatcher(ctx)
	vips := model.Map(releases, func(r release) *model.VIP { return r.vip })
	t.eachNATedConnection(ctx, vips, func(vip *model.VIP, c model.Connection) {
		if isLocal(c) && !isDNATedByKubeProxy(c) {
			local.add(c)
		}
		if !isLocal(c) && hangsAfterFailover(lost[vip.Addr], c) {
			remote.add(c)
		}
		if !isLocal(c) && mayReturnThroughTunnel(vip, c) {
			masqueraded.add(c)
		}
	})

	remote.start(ctx, t.afterFailover())
	masqueraded.start(ctx, schedule{notBefore: time.Now().Add(afterFlush), allowed: t.ServedElsewhere})
	local.start(ctx, schedule{
		notBefore: time.Now().Add(t.LateReplies),
		waitFor:   func(vip netip.Addr) bool { return t.servesVIP(vip) || t.ServedElsewhere(vip) },
		// A VIP is still a local address if it has returned, on a DSR backend, and with kube-proxy in ipvs mode.
		needless: func(vip netip.Addr) bool { return !t.ServedElsewhere(vip) || t.Kernel.IsLocal(vip) },
		prepare: func() {
			// The PROXY protocol relay would send its clients resets from a VIP that this node no longer has.
			local.destroySockets(ctx, func(s model.Socket) bool { return s.User == model.RelayUser })
			local.deleteConntrackEntries()
		},
		allowed: func(netip.Addr) bool { return true },
	})
}

// afterFailover is the schedule for clients of a VIP that this node has lost. The node that answers them may be this one,
// because it flushed their connections while another node held the VIP.
func (t *Tickler) afterFailover() schedule {
	isServed := func(vip netip.Addr) bool { return t.holderAnswers(vip) || t.keepsServingVIP(vip) }
	return schedule{notBefore: time.Now().Add(t.LateReplies), ready: isServed, allowed: isServed}
}

// hangsAfterFailover reports whether the client of a connection needs a tickle after this node has lost a VIP. A
// client of the service proxy does not, because this node still delivers the server's next message. vip may be nil.
func hangsAfterFailover(vip *model.VIP, c model.Connection) bool {
	return vip != nil && !c.DNAT && !vip.UsesServiceProxy(c.Frontend())
}

// mayReturnThroughTunnel reports whether the new holder may send the packets of a masqueraded connection back to this node.
// Such a connection began before its port became Transparent, or while a tunnel failed. It survives the tickles of the
// move, and ends unnoticed when this node flushes it.
func mayReturnThroughTunnel(vip *model.VIP, c model.Connection) bool {
	return !c.DNAT && isTransparentPort(vip, c.Frontend())
}

// isDNATedByKubeProxy reports whether kube-proxy has DNATed a local client's connection directly to a pod. Such a
// connection is not affected when the VIP moves.
func isDNATedByKubeProxy(c model.Connection) bool {
	vip := c.To.Addr()
	return c.DNAT && c.Backend.Addr() != vip && c.Client.Addr() != vip
}
