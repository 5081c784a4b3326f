package liveness

import (
	"context"
	"time"
)

// Answers sends a keepalive to the speaker of a node now, and reports whether the speaker or only its kernel answers
// before the context ends.
func (n *Monitor) Answers(ctx context.Context, node string) (speaker, kernel bool) {
	sentAt := n.config.Clock()
	n.mu.Lock()
	p := n.peers[n.addresses[node].Unmap()]
	if p != nil {
		p.dueAt = 0
	}
	n.mu.Unlock()
	if p == nil {
		return false, false
	}
	n.wakeUp()
	for {
		select {
		case <-ctx.Done():
			return false, false
		case <-time.After(keepaliveInterval):
		}
		n.mu.Lock()
		speaker, kernel = p.state.KeepaliveSentAt >= sentAt, p.state.PortUnreachableAt >= sentAt
		n.mu.Unlock()
		if speaker || kernel {
			return speaker, kernel
		}
	}
}
