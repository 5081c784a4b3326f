package scripts

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// tickleKernel is a process's tickle.Kernel. A frozen process stands still at its next reading, and sends nothing.
type tickleKernel struct {
	kernel  *kernel
	process *process
}

// runIfActive calls a function with the world's mu, unless the process has no effects. It reports whether the process is held.
func (t tickleKernel) runIfActive(do func()) (held bool) {
	p := t.process
	p.locked(func() {
		held = p.frozen && !p.ticklesWhileFrozen && !p.dead
		if !held && !p.dead {
			do()
		}
	})
	return held
}

func (t tickleKernel) entries() (entries []tableEntry) {
	for {
		changed := *t.process.changed.Load()
		held := t.runIfActive(func() { entries = slices.Clone(t.kernel.connections.entries) })
		if !held {
			return entries
		}
		<-changed
	}
}

func (t tickleKernel) Tracked(_ time.Time, visit func(model.Connection)) (bool, error) {
	for _, e := range t.entries() {
		if !e.untracked {
			visit(e.Connection)
		}
	}
	return true, nil
}

func (t tickleKernel) Balanced(_ time.Time, visit func(model.Connection)) (bool, error) {
	for _, e := range t.entries() {
		if e.isBalanced() {
			visit(model.Connection{Client: e.Client, To: e.To, Backend: e.ipvsBackend()})
		}
	}
	return true, nil
}

func (t tickleKernel) OpenConnections(f model.Frontend) (map[netip.AddrPort]int, error) {
	counts := map[netip.AddrPort]int{}
	for _, e := range t.entries() {
		if e.service == f {
			counts[e.listedBackend()]++
		}
	}
	return counts, nil
}

func (t tickleKernel) Forget(match func(model.Connection) bool) error {
	t.runIfActive(func() { t.kernel.connections.remove(func(e tableEntry) bool { return match(e.Connection) }) })
	return nil
}

// Prolong changes nothing, because entries have no timeout.
func (tickleKernel) Prolong(func(model.Connection) bool, time.Duration) error { return nil }

// Reroute changes nothing, because sockets keep no routes.
func (tickleKernel) Reroute(netip.Addr) error { return nil }

func (t tickleKernel) IsLocal(addr netip.Addr) (is bool) {
	n := t.process.node
	isDSRBackend := func(b model.DSRBackend) bool { return b.Addr == addr }
	t.runIfActive(func() {
		is = n.isLocal(addr) || slices.Contains(n.addresses, addr) || slices.ContainsFunc(t.kernel.addresses.DSRBackends(), isDSRBackend)
	})
	return is
}

func (t tickleKernel) LocalClients() ([]netip.Prefix, error) {
	n := t.process.node
	own := model.Map(n.addresses, func(addr netip.Addr) netip.Prefix { return netip.PrefixFrom(addr, addr.BitLen()) })
	return slices.Concat(own, n.podNetworks), nil
}

func (t tickleKernel) DestroySockets(match func(model.Socket) bool) (destroyed int, err error) {
	n := t.process.node
	t.runIfActive(func() {
		for _, s := range n.client.subscribers {
			if s.host == n.name && !s.wasReset && match(model.Socket{Local: s.Client, Remote: s.To}) {
				s.wasReset = true
				destroyed++
			}
		}
	})
	return destroyed, nil
}

// Send also checks the rule that holds in every script and story.
func (t tickleKernel) Send(from, to netip.AddrPort) error {
	n := t.process.node
	t.runIfActive(func() {
		// The tickle of an old holder leaves the cluster at the new holder.
		isUnconfirmed := func(k model.Keeping) bool { return k.VIP == from.Addr() && k.Unconfirmed }
		isDirect := n.isLocal(from.Addr()) || slices.ContainsFunc(n.kernel.table.State().Handovers.Keeping, isUnconfirmed)
		n := n.routeReply(segment{client: to, to: from, home: n.hostOf(to.Addr())}, false, !isDirect)
		if n == nil {
			return
		}
		leavesNode := n.hostOf(to.Addr()) != n && to.Addr() != from.Addr()
		entry, _ := n.kernel.connections.find(to, from)
		if leavesNode && !n.isLocal(from.Addr()) && !entry.DNAT { // the replies of kube-proxy leave from the VIP anyway
			n.client.lateTickles++
			if !slices.ContainsFunc(n.nodes, func(other *node) bool { return other.kernel != nil && other.isLocal(from.Addr()) }) {
				n.failures = append(n.failures, fmt.Errorf("at %s %s tickled %s from %s, which no node has", time.Now().Format("04:05.00"), n.name, to, from))
			}
		}
		for _, s := range n.client.subscribers {
			if s.Client == to && s.To == from && n.tickleReaches(s) {
				n.answerTickle(s)
			}
		}
	})
	return nil
}

// tickleReaches reports whether a tickle of the node arrives at a subscriber's socket.
func (n *node) tickleReaches(s *subscriber) bool {
	vip := s.To.Addr()
	switch s.node {
	case nil:
		return n.isLinkUpTo(vip)
	case n: // after a release, the NAT of conntrack expects the backend as sender
		entry, _ := n.kernel.connections.find(s.Client, s.To)
		return s.Client.Addr() != vip && (n.isLocal(vip) || !entry.isBalanced())
	}
	return n.isLinkUpTo(vip) && s.node.isLinkUpTo(vip) && !s.node.isLocal(vip) // or else it is a martian
}
