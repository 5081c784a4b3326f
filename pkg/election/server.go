package election

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// successorTurn is the time between two questions to possible successors: see searchSuccessor.
const successorTurn = 500 * time.Millisecond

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
		server = Server{Node: lease.Holder.Node, Certain: now >= lease.Seen.Add(bindTime) && !s.view.seeksPeers(vip)}
	}
	if state.Phase == Announcing { // a provisional holder still looks for the one in the Lease
		server = Server{Node: lease.Holder.Node}
	}
	if state.Phase == Announcing && server.Node == s.view.Self.Node {
		server = Server{Node: state.Probe.To}
	}
	if server.Node == "" || server.Node == s.view.Self.Node {
		return Server{}
	}
	server.Interfaces = s.view.Infos[server.Node].Interfaces
	return server
}

// seeksPeers reports whether the holder of a VIP has missed a probe, and has never answered one. The probes then go to all
// hosts, so that two standbys hear each other although neither has a VIP (script switch-port-lacks-vlan).
func (v *View) seeksPeers(name string) bool {
	vip := v.findVIP(name)
	if vip == nil {
		return false
	}
	watch := v.Watches[NodeLink{v.serverOf(name), vip.Link}]
	return watch.Misses > 0 && watch.HeardAt == 0
}

// searchSuccessor lets a holder that alone lacks the API server ask the other candidates in turn whether they have taken over.
// Their gratuitous ARP usually comes first, but does not cross EVPN leaves.
func (t *transition) searchSuccessor() {
	if t.Phase != Announcing || t.lease.Holder.Node != t.view.Self.Node || !t.view.writesFail() {
		return
	}
	able := slices.DeleteFunc(slices.Clone(t.vip.Candidates), func(node string) bool { return !t.hasAPI(node) })
	if len(able) == 0 {
		return
	}
	last := t.Probe
	takenOver := t.view.RenewedAt.Add(t.timing.TTake + successorTurn)
	t.requestProbe(max(takenOver, last.StartedAt.Add(successorTurn)))
	if t.Probe != last {
		t.Probe.To = able[(slices.Index(able, last.To)+1)%len(able)]
	}
}

// Server calls State.Server.
func (e *Elector) Server(vip string) (server Server) {
	e.update(func(now Instant) { server = e.state.Server(now, vip) })
	return server
}
