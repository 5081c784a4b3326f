package plan

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// NoInterfaceError means that a node has no interface for a VIP.
type NoInterfaceError struct {
	VIP        netip.Addr
	Network    netip.Prefix      // of the VIP on other nodes, if any
	Allowed    []string          // by the pool; empty: every interface
	Interfaces []model.Interface // of the node
}

func (e *NoInterfaceError) Error() string {
	if len(e.Allowed) > 0 {
		return fmt.Sprintf("none of the interfaces %s is up, and the setting interfaces allows no "+
			"others (interfaces with a network: %s)",
			strings.Join(e.Allowed, ", "), listInterfaces(e.Interfaces))
	}
	place := "of " + e.VIP.String()
	if e.Network.IsValid() {
		place = e.Network.String()
	}
	return fmt.Sprintf("no interface is in the network %s (interfaces with a network: %s): %s",
		place, listInterfaces(e.Interfaces), reason.NameAnInterface)
}

// maxListed limits the items of a list in a message. A cluster may have hundreds of nodes, and a node
// may have an interface for each pod.
const maxListed = 5

// listInterfaces names the interfaces with a network. Heartbeats have only some of the others.
func listInterfaces(interfaces []model.Interface) string {
	var names []string
	for _, item := range interfaces {
		if len(item.Prefixes) > 0 {
			names = append(names, fmt.Sprintf("%s %v", item.Name, item.Prefixes))
		}
	}
	return cmp.Or(shorten(names, ", "), "none")
}

// shorten joins a list, and counts the items after the first few.
func shorten(items []string, separator string) string {
	return model.JoinFew(items, separator, maxListed, len(items))
}

// Interface chooses the interface for a VIP: the first name in allowed that exists on the node. If
// allowed is empty, Interface chooses the interface with the longest prefix around the VIP. An interface without
// a carrier is the last choice.
func Interface(interfaces []model.Interface, vip netip.Addr, allowed []string) (string, error) {
	lacksCarrier := func(item model.Interface) bool { return item.NoCarrier }
	if slices.ContainsFunc(interfaces, lacksCarrier) {
		if name, err := Interface(slices.DeleteFunc(slices.Clone(interfaces), lacksCarrier), vip, allowed); err == nil {
			return name, nil
		}
	}
	for _, name := range allowed {
		if slices.ContainsFunc(interfaces, func(i model.Interface) bool { return i.Name == name }) {
			return name, nil
		}
	}
	best, bits := "", -1
	if len(allowed) == 0 {
		for _, candidate := range interfaces {
			for _, prefix := range candidate.Prefixes {
				if prefix.Contains(vip) && prefix.Bits() > bits {
					best, bits = candidate.Name, prefix.Bits()
				}
			}
		}
	}
	if best == "" {
		return "", &NoInterfaceError{VIP: vip, Allowed: allowed, Interfaces: interfaces}
	}
	return best, nil
}
