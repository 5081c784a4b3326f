package model

import (
	"net/netip"
	"time"
)

// Session is a BGP session between a node and a router.
type Session struct {
	// Peer is the name of the BGPPeer that asks for the session.
	Peer string `json:"peer"`
	// Router is invalid if the node does not know the address of a router.
	Router netip.Addr `json:"router,omitzero"`
	// Local is the node's address in the session, or in the next attempt to open it. It has no zone, and
	// is invalid if the node has no route to the router, or an older speaker.
	Local netip.Addr `json:"local,omitzero"`
	// Since is when the session came up, ended, or was first tried.
	Since time.Time `json:"since"`
	// Problem says why there is no session. It is empty if the session is established.
	Problem string `json:"problem,omitempty"`
	// NoIPv4 and NoIPv6 say that the router takes no routes of the family in this session.
	NoIPv4 bool `json:"noIPv4,omitempty"`
	NoIPv6 bool `json:"noIPv6,omitempty"`
}

// Carries reports whether the router gets the route of a VIP in this session.
func (s Session) Carries(vip netip.Addr) bool {
	return s.Problem == "" && (vip.Is4() && !s.NoIPv4 || vip.Is6() && !s.NoIPv6)
}
