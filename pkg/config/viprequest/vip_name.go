package viprequest

import (
	"fmt"
	"net/netip"
	"strings"
)

// VIPName returns the name of the VIP object of an address. IPv4 addresses are unchanged
// ("192.0.2.10"). IPv6 addresses are fully expanded, with "-" instead of ":"
// ("2001-0db8-0000-0000-0000-0000-0000-0010"). Each address therefore has exactly one name, and the
// name is valid.
func VIPName(addr netip.Addr) string {
	if addr.Is4() {
		return addr.String()
	}
	return strings.ReplaceAll(addr.WithZone("").StringExpanded(), ":", "-")
}

// ParseVIPName is the inverse of VIPName. It rejects all other notations of an address.
func ParseVIPName(name string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(strings.ReplaceAll(name, "-", ":"))
	if err != nil || addr.Is4In6() || VIPName(addr) != name {
		return netip.Addr{}, fmt.Errorf("%q is not a valid VIP name. Use an IPv4 address (192.0.2.10), or a fully expanded IPv6 address "+
			"with dashes instead of colons (2001-0db8-0000-0000-0000-0000-0000-0010)", name)
	}
	return addr, nil
}
