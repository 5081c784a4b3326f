package scripts

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
)

func (p *speakerProcess) fakePings() *agent.Pings {
	return &agent.Pings{
		Open: func() (nodeping.Conn, error) { return &pingSocket{process: p.process}, nil },
		TCP:  func(uint16) nodeping.Check { return p.checkSpeakerPort },

		NeighbourLimit: func() int { return 1024 }, // the default of gc_thresh3
	}
}

// pingSocket is a speaker's socket for ICMP. Replies wait in it while the process is frozen.
type pingSocket struct {
	*process
	replies []netip.Addr // guarded by mu
}

func (s *pingSocket) Send(to netip.Addr) error {
	s.waitWhileFrozen()
	s.locked(func() {
		s.countCost("pings")
		ways := []string{"ping"}
		if to.Is4() {
			ways = append(ways, "ping4")
		}
		s.exchange(to, ways, func() { s.replies = append(s.replies, to) })
	})
	return nil
}

func (s *pingSocket) Replies() (replies []netip.Addr) {
	s.waitWhileFrozen()
	s.locked(func() { replies, s.replies = s.replies, nil })
	return replies
}

func (s *pingSocket) Close() {}

// checkSpeakerPort is a TCP connection to the port of a node's speaker, which its kernel accepts or refuses.
func (p *process) checkSpeakerPort(ctx context.Context, _ nodeping.Path, to netip.Addr) nodeping.Evidence {
	answer := make(chan nodeping.Evidence, 1)
	p.locked(func() {
		p.exchange(to, []string{"tcp"}, func() {
			if n := p.hostOf(to); n.speaker.dead || !slices.Contains(n.addresses, to) {
				answer <- nodeping.Kernel
			} else {
				answer <- nodeping.Program
			}
		})
	})
	select {
	case <-ctx.Done():
		return nodeping.Silence
	case evidence := <-answer:
		return evidence
	}
}

// exchange sends a packet that the kernel of a node answers, unless the node is cut in one of some ways.
// The caller holds mu, and so does answered.
func (p *process) exchange(to netip.Addr, ways []string, answered func()) {
	n := p.hostOf(to)
	if n == nil || p.dead {
		return
	}
	p.deliverAfterDelay(func() {
		if p.node.checkReaches(to) == nil && !n.isCut(ways...) && !p.node.isBlockedByPolicy(to) {
			p.deliverAfterDelay(answered)
		}
	})
}

// hostOf returns the node that has an address or its pod, or nil.
func (w *world) hostOf(addr netip.Addr) *node {
	for _, n := range w.nodes {
		inPods := func(network netip.Prefix) bool { return network.Contains(addr) }
		if slices.Contains(n.addresses, addr) || slices.ContainsFunc(n.podNetworks, inPods) || slices.Contains(n.dataAddresses(), addr) {
			return n
		}
	}
	return nil
}

// servicesForSYNs returns the virtual services that get the new connections of a frontend, from inside and outside the cluster.
func (n *node) servicesForSYNs(f model.Frontend) []model.Frontend {
	if service, isDSR := n.kernel.table.State().VIPs.Find(f.Addr).DivertedDSRService(f); isDSR {
		return []model.Frontend{service.Frontend}
	}
	return []model.Frontend{f, n.externalSYNService(f)}
}

// sendsToDeadNode returns an error if a backend that the node does not reach gets new connections of a frontend.
func (n *node) sendsToDeadNode(f model.Frontend) error {
	for _, key := range n.servicesForSYNs(f) {
		server, _, _ := n.kernel.ipvs.VirtualService(key)
		for _, b := range server.Backends {
			if err := n.checkConnects(b.Addr.Addr()); b.Weight > 0 && err != nil {
				return fmt.Errorf("%s sends connections to %s, but %w", n.name, b.Addr, err)
			}
		}
	}
	return nil
}
