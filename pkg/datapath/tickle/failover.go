package tickle

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles VIPs that left this node without a transfer, for example after a lost link or a crash of the speaker.
// Only this node knows the clients of such a VIP. The Tickler lists the clients before IPVS is flushed, and tickles
// them once the new holder is reachable.
//
// The source of these tickles is a VIP that this node no longer has. A fabric that learns addresses from packets
// therefore sends the client's response to this node, which forwards the response to the holder. The holder's next
// packet corrects the fabric.

// Lost is like Released, for VIPs in Layer 2 mode that left without a transfer, or may have left while no speaker ran.
// Their clients on other hosts get tickle ACKs too.
func (t *Tickler) Lost(vips ...*model.VIP) { t.addReleases(vips, true) }

// hangsAfterFailover reports whether the client of a connection needs a tickle ACK after this node has lost a VIP. A
// client of the service proxy does not, because this node still delivers the server's next message. vip may be nil.
func hangsAfterFailover(vip *model.VIP, c model.Connection) bool {
	return vip != nil && !c.DNAT && !vip.UsesServiceProxy(c.Frontend())
}

// afterFailover is the schedule for clients of a VIP that this node has lost. The node that answers them may be this one,
// because it flushed their connections while another node held the VIP.
func (t *Tickler) afterFailover() schedule {
	isServed := func(vip netip.Addr) bool { return t.holderAnswers(vip) || t.keepsServingVIP(vip) }
	return schedule{notBefore: time.Now().Add(t.LateReplies), ready: isServed, allowed: isServed}
}

// holderAnswers reports whether another node would answer the clients of a VIP in Layer 2 mode.
func (t *Tickler) holderAnswers(vip netip.Addr) bool {
	return t.ReachesHolder(vip) && !t.HolderLacksVIP(vip)
}
