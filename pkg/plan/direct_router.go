package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// IsDirectlyConnected reports whether a router is on a link of a node that has the given interfaces and default gateways.
func IsDirectlyConnected(router string, interfaces []model.Interface, gateways []netip.Addr) bool {
	addr, _ := netip.ParseAddr(router) // an invalid address is on no link
	_, err := Interface(interfaces, addr, nil)
	return err == nil || addr.IsLinkLocalUnicast() || slices.Contains(gateways, addr)
}
