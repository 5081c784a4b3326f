package bench

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// holderTable follows the ARP packets that the client sees, and so knows the holders of any product.
type holderTable struct {
	nodeByMAC map[string]string

	mu       sync.Mutex
	holdings map[netip.Addr]holding
}

type holding struct {
	node  string
	since time.Time
}

func followHolders(b *testing.B, s *scenario.Scenario) *holderTable {
	t := &holderTable{nodeByMAC: map[string]string{}, holdings: map[netip.Addr]holding{}}
	for _, node := range failoverNodes {
		mac, err := s.Output(b.Context(), node, "cat", "/sys/class/net/eth0/address")
		must(b, err)
		t.nodeByMAC[mac] = node
	}
	stop, err := s.FollowAnnouncements(context.Background(), "client", t.record)
	must(b, err)
	b.Cleanup(func() { must(b, stop()) })
	return t
}

func (t *holderTable) record(a scenario.Announcement) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if node := t.nodeByMAC[a.MAC]; servicesNetwork.Contains(a.Addr) && t.holdings[a.Addr].node != node {
		t.holdings[a.Addr] = holding{node, time.Unix(0, int64(a.At))}
	}
}

func (t *holderTable) snapshot() map[netip.Addr]holding {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.holdings)
}

func (t *holderTable) heldBy(node string) (addrs []netip.Addr) {
	for addr, h := range t.snapshot() {
		if h.node == node {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// busiest returns the node with the most addresses.
func (t *holderTable) busiest() string {
	return slices.MaxFunc(failoverNodes, func(x, y string) int { return len(t.heldBy(x)) - len(t.heldBy(y)) })
}

// movedSince counts the addresses that have changed their holder, even if they have returned.
func (t *holderTable) movedSince(start time.Time) (moved int) {
	for _, h := range t.snapshot() {
		if h.since.After(start) {
			moved++
		}
	}
	return moved
}

// lastMoveOf returns when the last of some addresses came to its holder.
func (t *holderTable) lastMoveOf(addrs []netip.Addr) (last time.Time) {
	holdings := t.snapshot()
	for _, addr := range addrs {
		if since := holdings[addr].since; since.After(last) {
			last = since
		}
	}
	return last
}

func (t *holderTable) awaitAddresses(b *testing.B, want int) {
	await(b, func() error {
		if have := len(t.snapshot()); have < want {
			return fmt.Errorf("%d of %d addresses are announced", have, want)
		}
		return nil
	})
}

// awaitCalm waits until no address has moved for some time.
func (t *holderTable) awaitCalm(b *testing.B, calm time.Duration) {
	await(b, func() error {
		if moved := t.movedSince(time.Now().Add(-calm)); moved > 0 {
			return fmt.Errorf("%d addresses have moved within %v, without a fault", moved, calm)
		}
		return nil
	})
}
