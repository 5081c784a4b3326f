package netif

import (
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// IPv4 has no preferred lifetime. If neither the program nor the route names a source address, the
// kernel takes the first primary address of the interface (inet_select_addr in
// net/ipv4/devinet.c). kubelet, too, takes the first address for the node's own. A new address
// goes to the end of the list, so VIPs are behind the node's own addresses. But a node may lose its
// address and get it back: by ip addr flush, or by a new DHCP lease. Then the VIPs come first, and
// connections of the node from a VIP die with the next move. Refresh therefore binds such VIPs
// again, and they go to the end.
//
// A scope that the kernel skips is no remedy. The kernel puts addresses with a narrow scope before
// all others, where kubelet finds them.

// vipsInFront lists the IPv4 VIPs that come before the first own address of their interface. The
// addresses are in the order of the kernel. An interface without an own address has no such VIP.
func vipsInFront(addresses []netlink.Addr, names map[int]string) (front []model.Binding) {
	vips, numbered := map[int][]model.Binding{}, map[int]bool{}
	for _, a := range addresses {
		p, ok := prefixOf(a.IPNet)
		switch {
		case !ok || !p.Addr().Is4() || numbered[a.LinkIndex]:
		case looksBound(a):
			vips[a.LinkIndex] = append(vips[a.LinkIndex],
				model.Binding{Addr: p.Addr(), Interface: names[a.LinkIndex]})
		case a.Flags&unix.IFA_F_SECONDARY == 0 && a.Scope == unix.RT_SCOPE_UNIVERSE:
			numbered[a.LinkIndex] = true
			front = append(front, vips[a.LinkIndex]...)
		}
	}
	return front
}

// removeVIPsInFront removes the VIPs that came first at the last call of Bound, so that the caller adds them at
// the end of the list. A packet that arrives in between is lost, and its sender repeats it.
func (k *Kernel) removeVIPsInFront(vips []indexedBinding) {
	front := k.front.Swap(nil)
	if front == nil || len(*front) == 0 {
		return
	}
	_ = k.write(slices.DeleteFunc(slices.Clone(vips), func(a indexedBinding) bool { // what stays is refreshed
		return !slices.Contains(*front, a.Binding)
	}), removeOp)
	others := slices.DeleteFunc(*front, func(b model.Binding) bool {
		return slices.ContainsFunc(vips, func(a indexedBinding) bool { return a.Binding == b })
	})
	k.front.CompareAndSwap(nil, &others) // they have another lifetime, and a Refresh of their own
}
