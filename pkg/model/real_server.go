package model

import "net/netip"

// RealServer is a DSR backend that its owner has to configure, because Fairlead does not run there.
type RealServer struct {
	Addr netip.Addr
	// Tunnel says that the packets are encapsulated. Otherwise they are sent to the server's MAC address.
	Tunnel bool
}

// SYNReply is how a real server responds to a SYN for the VIP. Programs of different versions exchange the values.
type SYNReply string

// The replies. An empty one means that no SYN was sent.
const (
	SYNAccepted   SYNReply = "accepted"
	SYNRefused    SYNReply = "refused"
	SYNUnanswered SYNReply = "unanswered"
)

// RealServerProbe is the result of sending a SYN for the VIP to a real server.
type RealServerProbe struct {
	Reply SYNReply `json:"reply,omitempty"`
	// Gateway is the router on the way to the server. It is invalid for a server on a link of the node.
	Gateway netip.Addr `json:"gateway,omitzero"`
	// Skipped says why no SYN was sent.
	Skipped string `json:"skipped,omitempty"`
}

// Handshake is a TCP connection in the table of IPVS. With DSR, IPVS sees only the client's packets.
type Handshake struct {
	Connection
	// Answered says that the client has sent more than SYNs, so it has received a reply.
	Answered bool
}
