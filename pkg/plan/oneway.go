package plan

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// findOneWay decides whether the frontend is one of model.VIP.DSRFrontends. conntrack takes each datagram without
// an answer for a new connection, and firewalls may rely on that. So UDP and SCTP are never one-way.
func (f *frontendPlan) findOneWay(s *Snapshot) {
	server := f.server
	if f.transparent != nil {
		server = f.transparent.services[0]
	}
	returns := func(b model.Backend) bool {
		return b.Forwarding == model.Masquerade || s.directory.has(s.Node, b.Addr.Addr())
	}
	if server.Proto == model.TCP && !slices.ContainsFunc(server.Backends, returns) && server.TakesConnections() {
		f.oneWay, f.showsClient = s.uplinks(server.Addr), true
	}
}
