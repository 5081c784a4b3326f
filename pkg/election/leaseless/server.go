package leaseless

import "github.com/fairlead/fairlead/pkg/election"

// Server returns the other host that holds a VIP, or that had it when it fell silent. It is never certain, because a
// keepalived or an unheard host may have taken over.
func (e *Elector) Server(vip string) election.Server {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.state.server(vip)
}

func (s *state) server(name string) election.Server {
	for _, p := range s.living {
		if _, holds := p.heartbeat.Holds[name]; holds {
			return election.Server{Node: p.host, Interfaces: p.heartbeat.Links}
		}
	}
	v := s.vips[name]
	if v == nil {
		return election.Server{}
	}
	if p := s.peers[v.lastHost]; p != nil && p.had(name) {
		return election.Server{Node: v.lastHost, Interfaces: p.heartbeat.Links}
	}
	return election.Server{}
}
