package model

import (
	"net/netip"
	"slices"
)

// ProxyDevice exists only if kube-proxy runs in ipvs mode (pkg/proxy/ipvs/proxier.go, defaultDummyDevice).
// It has the addresses of Services.
const ProxyDevice = "kube-ipvs0"

// Detour is how a delegated frontend reaches the service proxy if a host port has its number.
type Detour struct {
	Frontend
	// NodePort is 0 if the Service has none.
	NodePort uint16

	// The datapath fills in the remaining fields.

	// Node is the address for the NodePort.
	Node netip.Addr
	// Strangers are the servers of the host ports, unless they serve the VIP, too.
	Strangers []netip.Addr
}

// Delegates reports whether the service proxy takes the connections of a frontend. The VIP may be nil.
func (v *VIP) Delegates(frontend Frontend) bool {
	if v == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(v.Delegated, frontend, Frontend.Compare)
	return found
}

// Delegated returns the delegated frontends of all VIPs, sorted.
func (l VIPs) Delegated() (frontends []Frontend) {
	for _, vip := range l {
		frontends = append(frontends, vip.Delegated...)
	}
	return frontends
}

// Handed returns the delegated frontends that still have a server, because the service proxy may not be ready.
func (l VIPs) Handed() []Frontend {
	return slices.DeleteFunc(l.Delegated(), func(f Frontend) bool {
		_, served := l.Find(f.Addr).Server(f)
		return !served
	})
}
