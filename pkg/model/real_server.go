package model

import "net/netip"

// RealServer is a backend with direct server return (DSR) on which Fairlead does not run, so its owner has to configure
// the VIP on it.
type RealServer struct {
	Addr netip.Addr
	// Tunnel is true if packets are encapsulated. Otherwise they are sent to the server's MAC address.
	Tunnel bool
}

// SYNReply is how a real server responds to a SYN for the VIP. The values must not change, because programs of
// different versions exchange them.
type SYNReply string

// The possible replies. An empty SYNReply means that no SYN was sent.
const (
	SYNAccepted   SYNReply = "accepted"
	SYNRefused    SYNReply = "refused"
	SYNUnanswered SYNReply = "unanswered"
)

// RealServerProbe is the result of sending a SYN for the VIP to a real server.
type RealServerProbe struct {
	Reply SYNReply `json:"reply,omitempty"`
	// Gateway is the next-hop router for the server. It is the zero value if the server is directly connected to the
	// node.
	Gateway netip.Addr `json:"gateway,omitzero"`
	// Skipped says why no SYN was sent.
	Skipped string `json:"skipped,omitempty"`
}

// Handshake is the state of a TCP connection in the IPVS connection table. With direct server return (DSR), IPVS sees
// only the client's packets.
type Handshake struct {
	Connection
	// Answered is true if the client has sent packets other than SYNs, which shows that it has received a reply.
	Answered bool
}
