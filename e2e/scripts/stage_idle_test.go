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
	if c := s.idleClients[f]; c != nil && !c.wasReset {
		isPassed := slices.ContainsFunc(s.nodes, func(n *node) bool {
			if n.kernel == nil {
				return false
			}
			entry, _ := n.kernel.connections.find(c.Client, c.To)
			return entry.Passed
		})
		// IPVS does not count this client, so the old holder would finish while only it knows the open connection.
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
