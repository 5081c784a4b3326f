package election

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file has the questions between speakers, and the searches on the LAN.

// askPeers sends questions to the peers: often to the watched and the silent ones, once a second to
// the others, and to all if the decision says so.
func (s *sim) askPeers(n *simNode, step Step) {
	skipped := n.state.Skipped()
	for _, other := range s.nodes {
		if skipped(other.name) && n.state.rest.allowed {
			delete(n.reach, other.name)
			continue
		}
		reach := n.reach[other.name]
		due := step.AskPeers || slices.Contains(step.WatchPeers, other.name) ||
			reach.UnansweredAt > 0 || s.now-n.asked[other.name] >= time.Second
		if other == n || !due {
			continue
		}
		asked := s.clock(n)
		if n.asked[other.name] = s.now; reach.UnansweredAt == 0 {
			reach.UnansweredAt = asked
			n.reach[other.name] = reach
		}
		s.after(s.signDelay(), func() { s.question(n, other, asked, step.LacksAPI) })
	}
	for node, vips := range step.Search {
		s.after(140*time.Millisecond, func() { s.search(n, n.state, node, vips) })
	}
}

// signDelay returns how long a datagram between two nodes is on its way.
func (s *sim) signDelay() time.Duration {
	return time.Duration(s.rng.Int64N(int64(30 * time.Millisecond)))
}

// question brings a question to a node, and the answer back.
func (s *sim) question(n, other *simNode, asked Instant, lacksAPI bool) {
	asker := n.state
	answer := func(change func(*Reach)) {
		s.after(s.signDelay(), func() {
			s.whenUp(n, func() {
				if reach := n.reach[other.name]; n.state == asker && !n.lanCut {
					change(&reach)
					n.reach[other.name] = reach
				}
			})
		})
	}
	switch {
	case other.lanCut || n.lanCut || s.firewall:
	case other.ended || other.old:
		answer(func(r *Reach) { r.Refused = !s.setup.broken.refusalsUnseen })
	case !other.down && !other.state.Rests():
		if lacksAPI {
			other.state.CheckAPI()
		}
		news := other.state.News(s.clock(other), n.name)
		if s.setup.broken.allLackAPI {
			news = News{LacksAPI: true, UnrevokedEpoch: asker.view.Self.Epoch}
		}
		answer(func(r *Reach) {
			now := s.clock(n)
			r.HeardAt, r.UnansweredAt, r.Refused = now, 0, false
			r.Slowest = max(now.Sub(asked), r.Slowest*98/100)
			if asked > r.SaidAt {
				r.News, r.SaidAt = news, asked
			}
		})
	}
}

// whenUp does something as soon as a node is not frozen. Datagrams wait in the socket.
func (s *sim) whenUp(n *simNode, do func()) {
	if n.down {
		s.after(50*time.Millisecond, func() { s.whenUp(n, do) })
		return
	}
	do()
}

// search ends a search for VIPs. The kernels of frozen and ended processes answer, too.
func (s *sim) search(n *simNode, asker *State, node string, vips []string) {
	answered := slices.ContainsFunc(vips, func(vip string) bool {
		return slices.ContainsFunc(s.serving(vip), func(other *simNode) bool {
			return other != n && !other.lanCut && !n.lanCut && !s.setup.broken.lanSilent
		})
	})
	s.whenUp(n, func() {
		if n.state == asker {
			n.state.Searched(s.clock(n), node, answered)
		}
	})
}

// breakReach returns what a node knows about its peers, unless setup.broken asks for a mistake.
func (s *sim) breakReach(n *simNode) map[string]Reach {
	out, now := maps.Clone(n.reach), s.clock(n)
	for node, reach := range out {
		if s.setup.broken.believesStrangers && reach.HeardAt == 0 {
			reach.HeardAt = now
			out[node] = reach
		}
	}
	if s.setup.broken.neverCutOff {
		for i := range 9 {
			out[fmt.Sprint("x", i)] = Reach{HeardAt: now}
		}
	}
	return out
}

// breakPeers returns the heartbeats that a node knows, unless setup.broken asks for a mistake.
func (s *sim) breakPeers(n *simNode) map[string]Peer {
	if s.setup.broken.outagesForgotten {
		n.state.view.ResumedAt = 0
	}
	peers, now := n.state.view.Peers, s.clock(n)
	if !s.setup.broken.acquireWithoutRevoking && !s.setup.broken.neverCutOff {
		return peers
	}
	out := maps.Clone(peers)
	for name, peer := range peers {
		if s.setup.broken.acquireWithoutRevoking && now.Sub(peer.VersionSeen) > s.timing.TSelf/2 {
			peer.Epoch, peer.RevokedEpoch = "", peer.Epoch
			out[name] = peer
		}
	}
	for i := 0; s.setup.broken.neverCutOff && i < 9; i++ {
		name := fmt.Sprint("x", i)
		out[name] = Peer{Identity: Identity{name, "1"}, Version: "1", VersionSeen: now, EpochSeen: 1}
	}
	return out
}
