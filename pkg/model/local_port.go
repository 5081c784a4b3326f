package model

import "slices"

// LocalPort is a frontend with externalTrafficPolicy Local whose nodes pass connections to each other through tunnels. Its
// IPVS service for outside clients (Frontend.Outside) has the other nodes with pods as backends. All packets that do not get
// the mark of that service, including those from tunnels, go to the service with the VIP's address.
type LocalPort struct {
	Frontend
	// LacksPod is true if no pod of this node takes new connections. Those from tunnels are then dropped, so that clients retry.
	LacksPod bool
	Tunneled TunneledConnections
	// GetsConnectionsBack is true while each TCP connection of this node's pods that routers send to another node returns here.
	GetsConnectionsBack bool
}

// TunneledConnections selects the connections of outside clients that a node sends to other nodes. It does not affect the
// connections that IPVS already knows.
type TunneledConnections uint8

const (
	// TunnelNone leaves all connections to this node.
	TunnelNone TunneledConnections = iota
	// TunnelEstablished selects the TCP connections that began on another node, and that routers now send to this one.
	TunnelEstablished
	// TunnelAll also selects new connections.
	TunnelAll
)

// LocalPort returns the entry of a port in LocalPorts. It ignores the port's mark. v may be nil.
func (v *VIP) LocalPort(port Frontend) (LocalPort, bool) {
	if v != nil {
		if i := slices.IndexFunc(v.LocalPorts, func(p LocalPort) bool { return p.Frontend == port.ByAddress() }); i >= 0 {
			return v.LocalPorts[i], true
		}
	}
	return LocalPort{}, false
}

// IsLocalPort reports whether a port is in LocalPorts. v may be nil.
func (v *VIP) IsLocalPort(port Frontend) bool {
	_, found := v.LocalPort(port)
	return found
}

// GetsConnectionsBack reports whether LocalPorts has TCP ports, and all of them have GetsConnectionsBack. v may be nil.
func (v *VIP) GetsConnectionsBack() bool {
	getsBack := func(p LocalPort) bool { return p.GetsConnectionsBack }
	loses := func(p LocalPort) bool { return p.Proto == TCP && !p.GetsConnectionsBack }
	return v != nil && slices.ContainsFunc(v.LocalPorts, getsBack) && !slices.ContainsFunc(v.LocalPorts, loses)
}

// ReceivesTunneled reports whether a virtual service of the VIP sends the packets from tunnels to pods of this node.
func (v *VIP) ReceivesTunneled(service Frontend) bool {
	if service.Mark != 0 {
		return service.Mark.IsDecap()
	}
	port, found := v.LocalPort(service)
	return found && !port.LacksPod
}

// TreatsSYNsApart reports whether some new connections of outside clients get another mark than established ones.
func (v *VIP) TreatsSYNsApart() bool {
	return len(v.DivertedSYNs) > 0 || slices.ContainsFunc(v.LocalPorts, func(p LocalPort) bool { return p.Tunneled == TunnelEstablished })
}
