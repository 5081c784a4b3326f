package scripts

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/model"
)

func (p *program) newPinger(notify func()) *nodeping.Pinger {
	return nodeping.New(nodeping.Config{
		Notify: notify, Checks: []nodeping.Check{p.peers.Answers, p.connects},
		Open: func() (nodeping.Conn, error) { return &pingSocket{process: p.process}, nil },
	})
}

// pingSocket is a speaker's socket for ICMP. Replies wait in it while the process is frozen.
type pingSocket struct {
	*process
	replies []netip.Addr // guarded by mu
}

func (s *pingSocket) Send(to netip.Addr) error {
	s.thawed()
	s.locked(func() {
		s.count("pings")
		ways := []string{"ping"}
		if to.Is4() {
			ways = append(ways, "ping4")
		}
		s.exchange(to, ways, func() { s.replies = append(s.replies, to) })
	})
	return nil
}

func (s *pingSocket) Replies() (replies []netip.Addr) {
	s.thawed()
	s.locked(func() { replies, s.replies = s.replies, nil })
	return replies
}

func (s *pingSocket) Close() {}

// connects is a TCP connection to a node, which its kernel accepts or refuses.
func (p *process) connects(ctx context.Context, _ string, to netip.Addr) bool {
	answer := make(chan struct{})
	p.locked(func() { p.exchange(to, []string{"tcp"}, func() { close(answer) }) })
	select {
	case <-ctx.Done():
		return false
	case <-answer:
		return true
	}
}

// exchange sends a packet that the kernel of a node answers, unless the node is cut in one of some ways.
// The caller holds mu, and so does answered.
func (p *process) exchange(to netip.Addr, ways []string, answered func()) {
	n := p.hostOf(to)
	if n == nil || p.dead || !p.node.sends() {
		return
	}
	p.carry(func() {
		if n.receives() && n.sends() && !n.isCut(ways...) && p.node.receives() {
			p.carry(answered)
		}
	})
}

// hostOf returns the node that has an address or its pod, or nil.
func (w *world) hostOf(addr netip.Addr) *node {
	for _, n := range w.nodes {
		inPods := func(network netip.Prefix) bool { return network.Contains(addr) }
		if slices.Contains(n.own, addr) || slices.ContainsFunc(n.podNetworks, inPods) {
			return n
		}
	}
	return nil
}

func (w *world) isPoweredOff(backend netip.Addr) bool {
	n := w.hostOf(backend)
	return n != nil && n.kernel == nil
}

// sendsToDeadNode returns an error if a backend on a node without power gets new connections of a frontend.
func (n *node) sendsToDeadNode(f model.Frontend) error {
	for _, key := range []model.Frontend{f, f.Outside()} {
		server, _, _ := n.kernel.servers.VirtualService(key)
		for _, b := range server.Backends {
			if b.Weight > 0 && n.isPoweredOff(b.Addr.Addr()) {
				return fmt.Errorf("%s sends connections to %s, whose node has no power", n.name, b.Addr)
			}
		}
	}
	return nil
}
