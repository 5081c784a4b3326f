package liveness

import (
	"context"
	"net/netip"
	"time"
)

// Answers probes the speaker of a node now, and reports whether the speaker or its kernel answers before the context
// ends. It is a nodeping.Check.
func (n *Monitor) Answers(ctx context.Context, node string, _ netip.Addr) bool {
	probedAt := n.config.Clock()
	n.mu.Lock()
	p := n.peers[n.addresses[node].Unmap()]
	if p != nil {
		p.dueAt = 0
	}
	n.mu.Unlock()
	if p == nil {
		return false
	}
	n.wakeUp()
	for {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(probeInterval):
		}
		n.mu.Lock()
		answered := max(p.state.ProbeSentAt, p.refusedAt) >= probedAt
		n.mu.Unlock()
		if answered {
			return true
		}
	}
}
