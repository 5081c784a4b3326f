package model

import "net/netip"

// Unanswered is a port whose connections arrive at a node, and get no answer. Heartbeats carry it as JSON.
type Unanswered struct {
	VIP   netip.Addr `json:"vip"`
	Port  uint16     `json:"port"`
	Proto Protocol   `json:"protocol"`
	// Backends has the first few backends that answer nothing, in order. It is empty if no connection is answered.
	Backends []netip.Addr `json:"backends,omitempty"`
	// ConntrackFull says that the node drops new connections before they get a backend.
	ConntrackFull bool `json:"conntrackFull,omitempty"`
}

// NamedBackends is how many backends a message names. Unanswered has one more if there are others.
const NamedBackends = 3

// Frontend returns the port.
func (u Unanswered) Frontend() Frontend { return Frontend{Addr: u.VIP, Port: u.Port, Proto: u.Proto} }

// IsTotal reports whether no connection is answered.
func (u Unanswered) IsTotal() bool { return len(u.Backends) == 0 && !u.ConntrackFull }
