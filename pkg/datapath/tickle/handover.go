package tickle

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles the clients from which package handover needs a packet, to continue their connections or to reset them.

// Prompt tickles the clients of some connections. cause is for the log.
func (t *Tickler) Prompt(cause string, connections []model.Connection) {
	n := t.newNotice(cause)
	for _, c := range connections {
		n.add(c)
	}
	t.prompts.add(n)
}

// handlePrompts starts the notices of Prompt. A failed link ends a handover, and also loses the tickles. So the clients on
// a link where no host answers are tickled again when one does.
func (t *Tickler) handlePrompts(ctx context.Context, notices []*notice) {
	isReady := func(vip netip.Addr) bool { return !t.carries(vip) || t.linkWorks(ctx, vip) }
	for _, n := range notices {
		n.start(ctx, schedule{sendsAtOnce: true, ready: isReady, allowed: t.mayTickle})
	}
}

// Remind tickles the clients of VIPs that this node has transferred, unless the new holder has passed a packet of their
// connection to it. Their response to the first tickle was lost, so the new holder may not know them.
func (t *Tickler) Remind(vips ...*model.VIP) { t.reminders.add(vips...) }

func (t *Tickler) handleReminders(ctx context.Context, vips []*model.VIP) {
	n := t.newNotice("a VIP moved, and the new holder has passed no packet of the connections to this node")
	isLocal := t.localClientMatcher(ctx)
	ports := map[netip.Addr][]model.PortRange{}
	for _, vip := range vips {
		ports[vip.Addr] = vip.HandoverPorts()
	}

	t.eachNATedConnection(ctx, vips, func(vip *model.VIP, c model.Connection) {
		hasPort := func(r model.PortRange) bool { return r.Contains(c.Frontend()) }
		if !c.Kept && slices.ContainsFunc(ports[vip.Addr], hasPort) && !isLocal(c) {
			n.add(c)
		}
	})

	n.start(ctx, schedule{allowed: t.mayTickleAsOldHolder})
}

// linkCheckLasts is how long the result of a link's probe counts for all its VIPs. It limits the rate of ARP requests.
const linkCheckLasts = pollInterval / 2

// linkChecks has the last probe of each interface.
type linkChecks struct {
	turn chan struct{} // a lock that is held during a probe
	last map[string]linkCheck
}

type linkCheck struct {
	endedAt  time.Time
	answered bool
}

// linkWorks reports whether any other host answers on the link of a VIP. It may wait for a probe.
func (t *Tickler) linkWorks(ctx context.Context, vip netip.Addr) bool {
	link := t.Link(vip)
	select {
	case t.linkChecks.turn <- struct{}{}:
		defer func() { <-t.linkChecks.turn }()
	case <-ctx.Done():
		return false
	}

	if time.Since(t.linkChecks.last[link].endedAt) >= linkCheckLasts {
		answered := t.ProbeLink(ctx, link)
		t.linkChecks.last[link] = linkCheck{time.Now(), answered}
	}
	return t.linkChecks.last[link].answered
}
