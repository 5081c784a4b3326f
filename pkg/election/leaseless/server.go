package leaseless

import "github.com/fairlead/fairlead/pkg/election"

// Server returns the other host that holds a VIP.
func (e *Elector) Server(vip string) election.Server {
	host, _ := e.Holder(vip)
	if host == e.config.Host {
		return election.Server{}
	}
	return election.Server{Node: host}
}
