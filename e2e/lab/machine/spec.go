package machine

import "net/netip"

// Host describes a host: a network namespace and optional private parts.
type Host struct {
	Name string `json:"name"`
	// Private gives the host its own host name, /run and /sys, like a real machine.
	Private bool    `json:"private,omitempty"`
	Network Network `json:"network"`
	// Overlays add files that the machine does not have.
	Overlays []Overlay `json:"overlays,omitempty"`
}

// Network describes the network of a host. Configure applies the fields in this order.
type Network struct {
	Sysctls   []Sysctl  `json:"sysctls,omitempty"`
	Links     []Link    `json:"links,omitempty"`
	Addresses []Address `json:"addresses,omitempty"`
	Routes    []Route   `json:"routes,omitempty"`
}

// Sysctl is a file below /proc/sys and its value.
type Sysctl struct {
	Path  string `json:"path"`
	Value string `json:"value"`
}

// LinkKind is the type of a link.
type LinkKind string

// The kinds of links.
const (
	Existing LinkKind = ""
	Veth     LinkKind = "veth"
	Bridge   LinkKind = "bridge"
	Tap      LinkKind = "tap"
)

// Link is an interface to set up. A link with a kind is created first.
type Link struct {
	Name string   `json:"name"`
	Kind LinkKind `json:"kind,omitempty"`
	// MAC is set for hosts that come back after a fault, so that neighbours recognise them. If
	// empty, the kernel chooses an address.
	MAC string `json:"mac,omitempty"`
	// Peer is the other end of a veth.
	Peer Peer `json:"peer,omitzero"`
}

// Peer is the other end of a veth, on another host. The peer can be attached to a bridge there.
type Peer struct {
	Host   string `json:"host"`
	Name   string `json:"name"`
	Bridge string `json:"bridge,omitempty"`
}

// Address is an address of an interface. The address is usable immediately, without duplicate
// address detection.
type Address struct {
	Link   string       `json:"link"`
	Prefix netip.Prefix `json:"prefix"`
}

// Route is a route through a gateway, or to destinations directly on Link.
type Route struct {
	To   netip.Prefix `json:"to"`
	Via  netip.Addr   `json:"via,omitzero"`
	Link string       `json:"link,omitempty"`
}

// Command is a program to run on a host.
type Command struct {
	Host string   `json:"host"`
	Argv []string `json:"argv"`
	// Env is the complete environment. Argv[0] is looked up in its PATH.
	Env []string `json:"env,omitempty"`
	Dir string   `json:"dir,omitempty"`
	// Mkdir lists directories to create on the host first.
	Mkdir []string `json:"mkdir,omitempty"`
	// Urgent gives the command priority over other programs on the machine, because builds, for
	// example, would distort measurements.
	Urgent bool `json:"urgent,omitempty"`
	// Processors are the processors for the command and its children; nil means all.
	Processors []int `json:"processors,omitempty"`
}
