package leaseless

import "github.com/fairlead/fairlead/pkg/election"

// ActingHolder returns the other host that holds a VIP, or that held it when its heartbeats stopped. The result's
// NoOtherHolderExpected is always false, because keepalived or a host whose heartbeats do not arrive may have taken the
// VIP over.
func (e *Elector) ActingHolder(vip string) election.ActingHolder {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.state.actingHolder(vip)
}

func (s *state) actingHolder(name string) election.ActingHolder {
	v := s.vips[name]
	if v == nil {
		return election.ActingHolder{}
	}
	for _, p := range s.living {
		if _, holds := p.heartbeat.Holds[name]; holds {
			return election.ActingHolder{Node: p.host, Interfaces: p.heartbeat.Links, Reachable: !v.carrier.lost && p.oneWaySince == 0}
		}
	}
	if p := s.peers[v.lastHost]; p != nil && p.had(name) {
		return election.ActingHolder{Node: v.lastHost, Interfaces: p.heartbeat.Links}
	}
	return election.ActingHolder{}
}
