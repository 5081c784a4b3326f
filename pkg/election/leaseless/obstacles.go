package leaseless

import (
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// This file tells the hosts why one of them could not hold a VIP, so that each can report it before a failover.

// Obstacle is the reason why this host could not hold a VIP.
type Obstacle struct {
	Cause, Remedy string
	// Blocks keeps the host from holding the VIP. Without it, the obstacle is only reported.
	Blocks bool
}

// PeerObstacle names another host that could not hold a VIP. Cause is empty if its heartbeat does not have it.
type PeerObstacle struct{ Host, Cause, Remedy string }

// sharedObstacle is an obstacle in a heartbeat, with the VIPs that have it.
type sharedObstacle struct {
	Cause  string   `json:"cause"`
	Remedy string   `json:"remedy,omitempty"`
	VIPs   []string `json:"vips"`
}

// These limits keep a heartbeat small. Peers learn of further VIPs from heartbeat.FailedVIPs, without the cause.
const (
	maxObstacleCauses = 4
	maxObstacleVIPs   = 100
	maxObstacleBytes  = 600
)

// setObstacles replaces this host's obstacles, and makes a heartbeat due if they have changed.
func (s *state) setObstacles(now election.Instant, obstacles map[string]Obstacle) {
	if maps.Equal(s.obstacles, obstacles) {
		return
	}
	s.obstacles = obstacles
	s.findFailedVIPs()
	s.heartbeatAt = now

	shorten := func(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxObstacleBytes)], "") }
	names := slices.Sorted(maps.Keys(obstacles))
	groups := model.GroupBy(names[:min(len(names), maxObstacleVIPs)], func(name string) string { return obstacles[name].Cause + obstacles[name].Remedy })
	s.sharedObstacles = model.Map(groups[:min(len(groups), maxObstacleCauses)], func(vips []string) sharedObstacle {
		first := obstacles[vips[0]]
		return sharedObstacle{Cause: shorten(first.Cause), Remedy: shorten(first.Remedy), VIPs: vips}
	})
}

// peerObstacles returns, by VIP, the peers that this host's file lists for the VIP, but that could not hold it. A peer
// that is down or stopping does not count, because that is usually planned.
func (s *state) peerObstacles(now election.Instant) map[string][]PeerObstacle {
	all := map[string][]PeerObstacle{}
	for _, host := range slices.Sorted(maps.Keys(s.peers)) {
		p := s.peers[host]
		if now >= p.at.Add(presentFor) || p.heartbeat.Stopping {
			continue
		}
		for name, found := range p.heartbeat.obstaclesByVIP() {
			if v := s.vips[name]; v != nil && position(v.order, p.heartbeat.Addresses) < len(v.order) {
				all[name] = append(all[name], found)
			}
		}
	}
	return all
}

// obstaclesByVIP returns the VIPs that the sender could not hold.
func (b heartbeat) obstaclesByVIP() map[string]PeerObstacle {
	byVIP := map[string]PeerObstacle{}
	for _, name := range b.FailedVIPs {
		byVIP[name] = PeerObstacle{Host: b.Host}
	}
	for _, shared := range b.Obstacles {
		found := PeerObstacle{Host: b.Host, Cause: printable.Line(shared.Cause), Remedy: printable.Line(shared.Remedy)}
		for _, name := range shared.VIPs {
			byVIP[name] = found
		}
	}
	return byVIP
}
