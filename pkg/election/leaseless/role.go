package leaseless

import (
	"maps"
	"slices"

	"github.com/fairlead/fairlead/pkg/election"
)

// Role is what a host is for a VIP.
type Role int

const (
	// NoRole means that the host has not decided yet, or that another program of the host has the address.
	NoRole Role = iota
	// Holder has the VIP.
	Holder
	// Standby could take the VIP.
	Standby
	// Unfit lacks carrier, or cannot hold the VIP for another reason than a check.
	Unfit
	// Failing fails a check without a weight. It may still have the VIP, if no host is better.
	Failing
	// Stopped has given the VIP up, because its process ends.
	Stopped
)

func (s *state) role(now election.Instant, name string) Role {
	v := s.vips[name]
	if v == nil || s.steppedAt == 0 || s.isOwn(name) {
		return NoRole
	}
	_, isIneligible := s.ineligible[name]
	switch report := s.reports[v.leader]; {
	case v.carrier.lostAt > 0 && now >= s.leavesAt(v): // a peer may have taken the VIP
		return Unfit
	case v.held && report.Untested: // FAULT would stop a server that may work, on the last host that has one
		return NoRole
	case report.Fault: // also as the holder, because MASTER would promote a stale replica
		return Failing
	case v.held && report.Pending: // after a boot a server may still start, and must not be promoted yet
		return NoRole
	case v.held && s.awaitsDemotion(now, name, v):
		return NoRole
	case v.held:
		return Holder
	case s.stopping && s.promoted[name]: // the successor waits for this, and other VIPs may take longer to leave
		return Stopped
	case s.stopping: // its next state is the stop
		return NoRole
	case isIneligible:
		return Unfit
	case report.Pending:
		return NoRole
	}
	return Standby
}

// awaitsDemotion reports whether a new holder waits for the notify commands of the old one, so that two servers are not
// primaries at once. A dead peer delays nothing, and a hanging command delays only for promoteWithin.
func (s *state) awaitsDemotion(now election.Instant, name string, v *vip) bool {
	isPromoted := func(p living) bool { return p.heartbeat.Promoted[name] }
	return now < v.since.Add(promoteWithin) && slices.ContainsFunc(s.living, isPromoted)
}

// setPromoted records whether the notify commands of a VIP take the host for the master.
func (s *state) setPromoted(name string, promoted bool) {
	next := map[string]bool{name: true} // the last message still has the old map
	maps.Copy(next, s.promoted)
	if !promoted {
		delete(next, name)
	}
	s.promoted = next
}

// reportsAbout returns what the living hosts of a VIP report about it, by host.
func (s *state) reportsAbout(name string) map[string]Report {
	v := s.vips[name]
	if v == nil {
		return nil
	}
	reports := map[string]Report{}
	if position(v.order, s.own) < len(v.order) {
		reports[s.host] = s.reports[v.leader]
	}
	for _, p := range s.living {
		if position(v.order, p.heartbeat.Addresses) < len(v.order) {
			reports[p.host] = p.heartbeat.Reports[v.leader]
		}
	}
	return reports
}
