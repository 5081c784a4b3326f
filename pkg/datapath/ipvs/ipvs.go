// Package ipvs programs the IPVS virtual services of one network namespace.
//
// The package owns the IPVS services with Fairlead's VIPs as address, and the destinations of
// these services. The package never deletes a service with an address that the caller does not own
// (see Diff), and never flushes the table.
//
// The table of the scheduler mh depends on the order in which the destinations were added. Diff ignores that order, and
// Reinsertions corrects it.
//
// A Kernel works in the network namespace at the path Config.Namespace. If the path is empty, it works in the namespace
// of the thread that calls New. The caller must then be in the same namespace for every call of a method.
package ipvs

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// Errors that callers can distinguish.
var (
	// ErrNoIPVS means that the kernel has no IPVS.
	ErrNoIPVS = errors.New("the kernel does not have IPVS. Run modprobe ip_vs, or boot a kernel with CONFIG_IP_VS")
	// ErrNotPermitted means that this process may not change IPVS.
	ErrNotPermitted = errors.New("access to IPVS was denied, because CAP_NET_ADMIN is missing. Add NET_ADMIN to the container's " +
		"capabilities")
	// ErrDeadline means that the kernel did not answer in time. Further calls fail immediately until the blocked call
	// has returned.
	ErrDeadline = errors.New("the kernel did not answer in time")
	// ErrClosed means that the Kernel was closed.
	ErrClosed = errors.New("ipvs is closed")
)

// FamilyError reports a backend with a different address family than the frontend. Only a tunnel
// can connect different families.
type FamilyError struct {
	Frontend model.Frontend
	Backend  netip.AddrPort
}

func (e *FamilyError) Error() string {
	return fmt.Sprintf("backend %s is %s, but its frontend %s is %s. Use backends of the same IP family as the VIP, "+
		"or set the forwarding mode to Tunnel",
		e.Backend, familyName(e.Backend.Addr()), describeFrontend(e.Frontend), familyName(e.Frontend.Addr))
}

func familyName(a netip.Addr) string {
	if a.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

func describeFrontend(f model.Frontend) string {
	name := fmt.Sprintf("%s/%s", netip.AddrPortFrom(f.Addr, f.Port), f.Proto)
	if f.Mark != 0 {
		name += fmt.Sprintf(" (mark %#x)", uint32(f.Mark))
	}
	return name
}

// checkFamily returns a FamilyError if the address families differ and the packets are not
// tunnelled.
func checkFamily(f model.Frontend, b model.Backend) error {
	if f.Addr.Is4() != b.Addr.Addr().Is4() && b.Forwarding != model.Tunnel {
		return &FamilyError{Frontend: f, Backend: b.Addr}
	}
	return nil
}
