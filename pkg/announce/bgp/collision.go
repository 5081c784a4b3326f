package bgp

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A router accepts only one BGP session from each source address. If two configured peers are addresses of the same
// router, each new connection to one peer closes the session with the other, and the router reports a connection
// collision (RFC 4271, section 6.8). This file detects such duplicates from those collisions. Comparing BGP identifiers
// is not enough: one router may have valid sessions over two links, and the identifier of a peer is unknown until it
// has had a session.

// collisionProblem is the Session.Problem of a session that the router closed in favor of another connection from this node.
const collisionProblem = "the router already has another BGP connection from this node. List only one address for each router. " +
	"If Calico or another program peers with the router, use that program to announce the VIPs, " +
	"and remove the router from Fairlead's configuration"

// collisionWindow is how close in time a reported collision and the end of another session must be to count as related.
// If it is too short, duplicate peers are missed. If it is too long, an unrelated failure marks a peer as a duplicate.
const collisionWindow = time.Second

// findDuplicateRouters finds the peers that lead to the same router as an earlier peer in the list, and records them in
// s.duplicatePeers. The speaker opens no session with a duplicate until it or the earlier peer is changed or removed.
func (s *Speaker) findDuplicateRouters(peers []Peer) {
	maps.DeleteFunc(s.duplicatePeers, func(duplicate, first Peer) bool {
		gone := !slices.Contains(peers, duplicate) || !slices.Contains(peers, first)
		if gone {
			s.sessions.forget(duplicate.Router)
		}
		return gone
	})
	for i, peer := range peers {
		for _, first := range peers[:i] {
			if _, known := s.duplicatePeers[peer]; !known && s.sessions.areDuplicatePeers(first, peer) {
				s.duplicatePeers[peer] = first
			}
		}
	}
}

// areDuplicatePeers reports whether two peers are addresses of one router that rejects a second session. It returns false while
// the later peer has an established session: closing that session would send a Cease NOTIFICATION, which makes the
// router drop all of the node's routes.
func (s *sessionTracker) areDuplicatePeers(first, later Peer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, b := s.byRouter[first.Router], s.byRouter[later.Router]
	if a == nil || b == nil {
		return false
	}
	if a.peer != first || b.peer != later || b.Problem == "" {
		return false
	}

	routerIDsDiffer := a.routerID.IsValid() && b.routerID.IsValid() && a.routerID != b.routerID
	if first.Router.Is4() != later.Router.Is4() || routerIDsDiffer {
		return false
	}
	return a.endedByCollision(b) || b.endedByCollision(a)
}

// endedByCollision reports whether the other session ended at about the time when the router reported a collision for s.
func (s *session) endedByCollision(other *session) bool {
	return !s.collisionAt.IsZero() && s.collisionAt.Sub(other.endedAt).Abs() < collisionWindow
}

func duplicatePeerProblem(first Peer) string {
	return fmt.Sprintf("this is a second address of router %s, which accepts only one session from each node. Remove this address", first.Router)
}
