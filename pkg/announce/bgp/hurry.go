package bgp

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/osrg/gobgp/v4/api"
)

// Hurry lets the routers keep the routes only for the hold time after the process has ended, not for
// RestartTime. Call it last. Only the first message of a session can say so. Therefore Hurry ends the
// sessions as a restart does, and returns when new ones have repeated all routes.
func (s *Speaker) Hurry(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	peers := s.log.keeping()
	if !slices.ContainsFunc(peers, func(p Peer) bool { return p.Hold < RestartTime }) {
		return nil
	}
	routes := slices.Collect(maps.Values(s.routes))
	if err := s.server.StopBgp(ctx, &api.StopBgpRequest{AllowGracefulRestart: true}); err != nil {
		return fmt.Errorf("end the sessions: %w", err)
	}
	s.forget()
	s.hurried = true
	for i := range peers {
		peers[i].BFD = false // it would end with the process, perhaps before the session
	}
	for {
		if err := s.set(s.node, peers, routes); err != nil {
			return err
		}
		if !slices.ContainsFunc(s.log.list(), func(s Session) bool { return s.Problem != "" || s.Pending }) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for new sessions: %w", ctx.Err())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// keeping lists the routers that would keep the routes of this process.
func (s *sessions) keeping() (peers []Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, known := range s.all {
		if known.Problem == "" && known.offers.restart && !known.peer.NoRestart {
			peers = append(peers, known.peer)
		}
	}
	return peers
}
