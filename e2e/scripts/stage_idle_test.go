package scripts

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/e2e/stories"
)

// idleClient is the subscriber that a story keeps at a frontend.
type idleClient struct {
	*subscriber
	// wasPassed is true once a new holder has passed its answer to a tickle on. Without a handover it would have got a reset.
	wasPassed bool
}

// keepIdleClient reports whether the idle client of a frontend does not know that its connection through an old holder has ended.
// It replaces a client that has got a reset. The caller holds mu.
func (s *stage) keepIdleClient(f stories.Frontend) (hangs bool) {
	if c := s.idleClients[f]; c != nil {
		// A real IPVS counts the connection, so an old holder cannot finish while the client hangs.
		defer func() { s.setCounted(c.subscriber, hangs) }()
	}
	if c := s.idleClients[f]; c != nil && !c.wasReset {
		isPassed := slices.ContainsFunc(s.nodes, func(n *node) bool {
			if n.kernel == nil {
				return false
			}
			entry, _ := n.kernel.connections.find(c.Client, c.To)
			return entry.Passed
		})
		// IPVS does not count this client now, so the old holder would finish while only it knows the open connection.
		if c.wasPassed && !isPassed && s.subscriberOutcome(c.subscriber) == "served" {
			s.sendACK(c.subscriber)
		}
		c.wasPassed = c.wasPassed || isPassed
		return c.wasPassed && s.subscriberOutcome(c.subscriber) == "untold"
	}
	c := &subscriber{host: "idle", isUncounted: true}
	c.Client, c.To = netip.AddrPortFrom(outsideAddress(f.At.Addr()), firstPort+s.client.portsUsed+1), f.At
	if n, entry, answered := s.routeSubscriber(c); answered {
		c.Connection = entry.Connection
		n.kernel.connections.add(entry)
		s.client.portsUsed++
		s.client.subscribers, s.idleClients[f] = append(s.client.subscribers, c), &idleClient{subscriber: c}
	}
	return false
}

// setCounted decides whether the IPVS that has a subscriber's backend counts its connection.
func (w *world) setCounted(s *subscriber, isCounted bool) {
	for _, n := range w.nodes {
		if n.kernel != nil && n.hasBackendFor(s.segment()) {
			entry, _ := n.kernel.connections.find(s.Client, s.To)
			entry.counted = isCounted
			n.kernel.connections.add(entry)
		}
	}
}
