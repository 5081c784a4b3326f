package leaseless

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// VIPs that move together are a group: a leader and its followers. Any other VIP is its own leader. All VIPs of a group
// rate the hosts alike, so they go to the same host, and a follower that is elsewhere joins its leader. Each VIP still
// has its own election, so an address that no host can serve does not take the others down.

// findGroups sets the leader of each VIP, and the order of the decisions.
func (s *state) findGroups() {
	var leaders, followers []string
	for _, name := range s.names {
		if leader := s.settings.MovesWith[name]; s.vips[leader] != nil {
			s.vips[name].leader = leader
			followers = append(followers, name)
		} else {
			s.vips[name].leader = name
			leaders = append(leaders, name)
		}
	}
	s.leadersFirst = slices.Concat(leaders, followers)
}

// rateGroups finds the VIPs for which the host is degraded. Released hosts read no reports, so the list for the peers
// also has the VIPs with a failed check.
func (s *state) rateGroups(now election.Instant) {
	causes := map[string]string{} // by leader
	for _, name := range s.info.BackendsUnreachable {
		if v := s.vips[name]; v != nil {
			causes[v.leader] = "it cannot reach any backend"
		}
	}
	failed := model.SetOf(s.failedVIPs)
	for _, name := range s.names {
		if failed[name] {
			causes[s.vips[name].leader] = "it cannot hold " + addressOf(name)
		}
	}
	s.unhealthyVIPs = nil
	for _, name := range s.names {
		v := s.vips[name]
		v.whyDegraded = causes[v.leader]
		v.degradedSince = cmp.Or(v.degradedSince, now)
		if v.whyDegraded == "" {
			v.degradedSince = 0
		}
		isUnhealthy := v.whyDegraded != "" || s.reports[v.leader].Fault
		if isUnhealthy && !failed[name] {
			s.unhealthyVIPs = append(s.unhealthyVIPs, name)
		}
	}
	s.rated = true
}

// hostOfLeader returns the host on which a follower belongs, or "". A peer with another file may not know the group.
func (s *state) hostOfLeader(name string, v *vip) string {
	if v.leader == name {
		return ""
	}
	if leader := s.vips[v.leader]; leader.held {
		return cmp.Or(leader.move.To, s.host)
	}
	for _, p := range s.living {
		if _, holds := p.heartbeat.Holds[v.leader]; holds && p.heartbeat.File == s.digest {
			return p.host
		}
	}
	return ""
}
