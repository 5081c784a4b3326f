// Package netif adds VIPs to interfaces of one network namespace, removes VIPs, and lists the interfaces. It also has
// the devices, routes and routing rules for DSR, tunnel decapsulation, BGP and the policy loop, which is a veth pair
// that makes NetworkPolicies apply to connections to this node's pods.
//
// The package owns the /32 and /128 addresses that the caller owns, the other forms of these VIPs (forms.go), their
// neighbour entries, and Fairlead's own devices with their addresses, routes and routing rules.
// The package touches no other address, no other route,
// and no neighbour entry of other addresses. The package also brings tunnel devices up and down again, and
// changes no other device.
//
// The package does not promise that a VIP stays on an interface. Every address has a lifetime. After the
// lifetime the kernel removes the address within a second, so the VIPs of a killed or frozen speaker disappear
// without help. To keep an address, the caller must refresh the address.
//
// A Kernel works in the network namespace of the thread that calls New. Watch must run in the same namespace.
package netif

import (
	"net"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// Interface describes a network interface that can hold VIPs.
type Interface struct {
	Name  string
	Index int
	Up    bool // enabled and with a carrier (IFF_UP and IFF_RUNNING)
	// Disabled is true if the interface is administratively down (IFF_UP is not set).
	Disabled bool
	MAC      net.HardwareAddr
	// Prefixes are the on-link subnets of the interface, sorted. They come from the addresses of the interface.
	// Link-local subnets are left out. So are /32 and /128, because bound VIPs have these lengths.
	Prefixes []netip.Prefix
}

// Diff returns the bindings to add and to remove in order to get from have to want. An address that is not wanted at
// all is removed only if the function owned returns true for it. A wanted address that is on the wrong interface is
// always removed from that interface.
func Diff(want, have []model.Binding, owned func(netip.Addr) bool) (bind, unbind []model.Binding) {
	want = model.Sorted(want, model.Binding.Compare)
	for w, h := range model.Pairs(want, model.Sorted(have, model.Binding.Compare), model.Binding.Compare) {
		switch {
		case len(h) == 0:
			bind = append(bind, w...)
		case len(w) == 0 && (model.Binds(want, h[0].Addr) || owned(h[0].Addr)):
			unbind = append(unbind, h...)
		}
	}
	return bind, unbind
}
