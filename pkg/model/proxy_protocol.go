package model

import (
	"net/netip"
	"slices"
)

// ProxyProtocol is the version of the PROXY protocol with which connections to a backend begin: 1, 2, or 0 for none.
type ProxyProtocol uint8

// The relay writes the headers: see package proxyproto. nftables and speakers know it by its user.
// pkg/datapath/nftables/rules/relay.nft and the manifests repeat the numbers.
const (
	RelayUser   = 7477
	RelayPortV1 = 7477
	RelayPortV2 = 7478
)

// RelayPort returns the port of the relay for a version.
func (h ProxyProtocol) RelayPort() uint16 {
	if h == 1 {
		return RelayPortV1
	}
	return RelayPortV2
}

// Relayed is a frontend whose backends expect the PROXY protocol. Only the relay may connect to its IPVS service.
type Relayed struct {
	Frontend
	ProxyProtocol ProxyProtocol
	// Refused says that the node refuses clients, for lack of a relay or of a backend.
	Refused bool
}

// ProxyProtocolOf returns the PROXY protocol version that the backends of a frontend expect. The VIP may be nil.
func (v *VIP) ProxyProtocolOf(frontend Frontend) ProxyProtocol {
	if v != nil {
		if i, found := slices.BinarySearchFunc(v.Relayed, frontend, Relayed.Compare); found {
			return v.Relayed[i].ProxyProtocol
		}
	}
	return 0
}

// RelayProblem says why a node should get no new connections that need the relay. It is empty if the node has a
// relay, or if no VIP needs one. Heartbeats have the words.
type RelayProblem string

// The problems of a relay.
const (
	RelayMissing  RelayProblem = "missing"
	RelayStopping RelayProblem = "stopping" // it still takes connections
	RelaySilent   RelayProblem = "silent"   // it is frozen, or far too slow
	RelayIsolated RelayProblem = "isolated"
	RelayUnknown  RelayProblem = "unknown" // to an older speaker
)

// Listens reports whether a relay has the ports in spite of the problem.
func (l RelayProblem) Listens() bool { return l == "" || l == RelayStopping || l == RelaySilent }

// RelayServices has the Service ("namespace/name") of each frontend that needs the relay.
type RelayServices map[netip.AddrPort]string
