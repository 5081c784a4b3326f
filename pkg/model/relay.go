package model

import (
	"net/netip"
	"slices"
)

// Header is the version of the PROXY protocol with which connections to a backend begin: 1, 2, or 0 for none.
type Header uint8

// The relay writes the headers: see package proxyproto. nftables and speakers know it by its user.
// pkg/datapath/nftables/rules/relay.nft and the manifests repeat the numbers.
const (
	RelayUser   = 7477
	RelayPortV1 = 7477
	RelayPortV2 = 7478
)

// RelayPort returns the port of the relay for a version.
func (h Header) RelayPort() uint16 {
	if h == 1 {
		return RelayPortV1
	}
	return RelayPortV2
}

// Relayed is a frontend whose backends expect a header. Only the relay may connect to its IPVS service.
type Relayed struct {
	Frontend
	Header Header
	// Refused says that the node refuses clients, for lack of a relay or of a backend.
	Refused bool
}

// HeaderOf returns the header that the backends of a frontend expect. The VIP may be nil.
func (v *VIP) HeaderOf(frontend Frontend) Header {
	if v != nil {
		if i, found := slices.BinarySearchFunc(v.Relayed, frontend, Relayed.Compare); found {
			return v.Relayed[i].Header
		}
	}
	return 0
}

// RelayLack says why a node should get no new connections that need the relay. It is empty if the node has a
// relay, or if no VIP needs one. Heartbeats have the words.
type RelayLack string

// The lacks.
const (
	RelayMissing  RelayLack = "missing"
	RelayStopping RelayLack = "stopping" // it still takes connections
	RelaySilent   RelayLack = "silent"   // it is frozen, or far too slow
	RelayIsolated RelayLack = "isolated"
	RelayUnknown  RelayLack = "unknown" // to an older speaker
)

// Listens reports whether a relay has the ports in spite of the lack.
func (l RelayLack) Listens() bool { return l == "" || l == RelayStopping || l == RelaySilent }

// RelayServices has the Service ("namespace/name") of each frontend that needs the relay.
type RelayServices map[netip.AddrPort]string
