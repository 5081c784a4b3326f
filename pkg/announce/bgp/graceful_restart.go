package bgp

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/osrg/gobgp/v4/api"

	"github.com/fairlead/fairlead/pkg/model"
)

// RestartTime is the restart time of BGP graceful restart: how long a router keeps the routes of a node whose process
// exited without a Cease NOTIFICATION. If it is too short, routes disappear during an upgrade of the program. If it is
// too long, routers keep sending traffic to a node whose process does not come back.
const RestartTime = 30 * time.Second

// endOfRIBTime limits how long a restarted process waits for its routers to send their routes, before it announces its
// own (RFC 4724, section 4.1). During this time, the node's OPEN messages tell the routers that the node has kept
// forwarding packets through the restart. The time covers the first attempt to connect, which starts within a second.
const endOfRIBTime = 5 * time.Second

// ShortenRestartTime makes the routers keep this node's routes only for the hold time after the process exits, instead
// of for RestartTime. Call it just before exiting. The restart time can only be sent in an OPEN message, so
// ShortenRestartTime closes the sessions as a graceful restart does, and returns when new sessions have sent all routes
// again.
func (s *Speaker) ShortenRestartTime(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	peers := s.sessions.gracefulRestartPeers()
	if !slices.ContainsFunc(peers, func(p Peer) bool { return p.Hold < RestartTime }) {
		return nil
	}

	routes := slices.Collect(maps.Values(s.routes))
	if err := s.server.StopBgp(ctx, &api.StopBgpRequest{AllowGracefulRestart: true}); err != nil {
		return fmt.Errorf("end the sessions: %w", err)
	}
	s.clearServerState()

	s.shortRestartTime = true
	for i := range peers {
		// Disable BFD, because it would stop when the process exits, possibly before the BGP session does.
		peers[i].BFD = false
	}

	for {
		if err := s.apply(s.node, peers, routes); err != nil {
			return err
		}
		if !slices.ContainsFunc(s.sessions.list(), func(s Session) bool { return s.Problem != "" || s.Pending }) {
			return nil
		}
		if !model.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("wait for new sessions: %w", ctx.Err())
		}
	}
}

// gracefulRestartPeers lists the routers that would keep the routes of this process by graceful restart.
func (s *sessionTracker) gracefulRestartPeers() (peers []Peer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, known := range s.byRouter {
		if known.Problem == "" && known.capabilities.gracefulRestart && !known.peer.NoRestart {
			peers = append(peers, known.peer)
		}
	}
	return peers
}
