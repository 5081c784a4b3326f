package bgp

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A router takes one session from an address. If two peers are addresses of one router, each new
// connection ends the session of the other. The router then reports a collision (RFC 4271, section 6.8).
// The identifier cannot tell: one router may have sessions over two links, and a peer that never had a
// session has no identifier.

// collision is the Problem of a session that the router gave up for another connection of the node.
const collision = "the router already has another BGP connection from this node. List only one address for each router. " +
	"If Calico or another program peers with the router, use that program to announce the VIPs, " +
	"and remove the router from Fairlead's configuration"

// collisionWindow is the longest time between a collision and the end of a session that it caused.
const collisionWindow = time.Second

// findDuplicateRouters finds the peers that take the session from an earlier peer, because both are addresses of one
// router. Such a duplicate gets no session while both peers stay as they are.
func (s *Speaker) findDuplicateRouters(peers []Peer) {
	maps.DeleteFunc(s.duplicates, func(duplicate, first Peer) bool {
		gone := !slices.Contains(peers, duplicate) || !slices.Contains(peers, first)
		if gone {
			s.sessions.forget(duplicate.Router)
		}
		return gone
	})
	for i, peer := range peers {
		for _, first := range peers[:i] {
			if _, known := s.duplicates[peer]; !known && s.sessions.collide(first, peer) {
				s.duplicates[peer] = first
			}
		}
	}
}

// collide reports whether two peers are one router that refuses two sessions. It waits until the later peer has lost
// the session, because the router would forget all routes after a Cease NOTIFICATION.
func (s *sessions) collide(first, later Peer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, b := s.all[first.Router], s.all[later.Router]
	if a == nil || b == nil || a.peer != first || b.peer != later || b.Problem == "" ||
		first.Router.Is4() != later.Router.Is4() || a.id.IsValid() && b.id.IsValid() && a.id != b.id {
		return false
	}
	return a.displaced(b) || b.displaced(a)
}

// displaced reports whether another session ended when this one collided.
func (s *session) displaced(other *session) bool {
	return !s.collidedAt.IsZero() && s.collidedAt.Sub(other.endedAt).Abs() < collisionWindow
}

func duplicateProblem(first Peer) string {
	return fmt.Sprintf("this is a second address of router %s, which accepts only one session from each node. Remove this address", first.Router)
}
