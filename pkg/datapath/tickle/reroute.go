package tickle

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file handles the VIPs with externalTrafficPolicy Local whose connections routers have spread over other nodes than
// before. The nodes pass them on only for a few seconds, so an idle client must send in that time.

const (
	// routersFollow is how long routers get to change their routes, before the clients are listed.
	routersFollow = time.Second
	// speakersFollow is the time from the listing to the tickles. It puts them in the middle of the 8 s in which nodes pass
	// connections on, because the other node may learn of the change earlier or later than this one.
	speakersFollow = 2 * time.Second
	// maxRerouted is the number of stored clients from which no rerouted ones are added. It leaves room for the clients of
	// moves and removals, and a round of that many tickles takes a second.
	maxRerouted = maxStoredClients / 5
)

// reroute says that the pods of a VIP have changed their nodes.
type reroute struct {
	vip   *model.VIP
	nodes []netip.Addr
}

// Rerouted reports that routers send some connections of a VIP to other nodes than before. nodes has the sorted addresses of
// all nodes. The clients of this node's pods are tickled only while model.VIP.GetsConnectionsBack is true, because an answer
// that went to a wrong node would cause a reset, and cut off a pending reply.
func (t *Tickler) Rerouted(vip *model.VIP, nodes []netip.Addr) {
	if vip.GetsConnectionsBack() {
		t.reroutes.add(reroute{vip, nodes})
	}
}

func (t *Tickler) handleReroutes(ctx context.Context, reroutes []reroute) {
	model.Sleep(ctx, routersFollow)
	reroutes = append(reroutes, t.reroutes.take()...)
	getsBack := func(vip netip.Addr) bool { return t.Served(vip).GetsConnectionsBack() }
	nodes := reroutes[len(reroutes)-1].nodes
	vips := slices.DeleteFunc(model.Map(reroutes, func(r reroute) *model.VIP { return r.vip }), func(vip *model.VIP) bool { return !getsBack(vip.Addr) })
	if len(vips) == 0 {
		return
	}

	n := t.newNotice("pods have changed their nodes, and rerouted connections only survive if they send soon")
	due := time.Now().Add(speakersFollow)
	isLocal := t.localClientMatcher(ctx)
	t.eachNATedConnection(ctx, vips, func(vip *model.VIP, c model.Connection) {
		// Nodes do not pass on the connections of clients inside the cluster.
		isInside := c.SourceIP != c.Client.Addr() || model.Has(nodes, c.Client.Addr()) || isLocal(c)
		switch {
		case isInside, c.DNAT, !vip.IsLocalPort(c.Frontend()):
		case t.storedClients.Load() < maxRerouted:
			n.add(c)
		default:
			n.foundCount++
		}
	})

	n.start(ctx, schedule{notBefore: due, needless: func(vip netip.Addr) bool { return !getsBack(vip) }, allowed: getsBack})
}
