package election

import "github.com/fairlead/fairlead/pkg/model"

// Server is the other node that serves a VIP, as far as this node knows. The zero value means none.
type Server struct {
	Node string
	// Interfaces are those in the node's heartbeat.
	Interfaces []model.Interface
	// Certain says that no third node is expected to have the VIP, as a predecessor or as a successor.
	Certain bool
}

// Server returns the other node that serves a VIP, or has left it vacant.
func (s *State) Server(now Instant, vip string) Server {
	state, lease := s.view.States[vip], s.view.Leases[vip]
	server := Server{Node: state.Other, Certain: state.Phase != Vacant}
	if state.Phase == Standby || state.Phase == Leaving {
		server = Server{Node: lease.Holder.Node, Certain: now >= lease.Seen.Add(bindTime)}
	}
	if state.Phase == Announcing { // a provisional holder still looks for the one in the Lease
		server = Server{Node: lease.Holder.Node}
	}
	if server.Node == "" || server.Node == s.view.Self.Node {
		return Server{}
	}
	server.Interfaces = s.view.Infos[server.Node].Interfaces
	return server
}

// Server calls State.Server.
func (e *Elector) Server(vip string) (server Server) {
	e.update(func(now Instant) { server = e.state.Server(now, vip) })
	return server
}
