package netif

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/model"
)

// ProbeGateway reports whether a gateway has answered ARP or NDP since the last call, and makes the kernel probe it again.
// A static neighbour entry counts as an answer.
func (k *Kernel) ProbeGateway(gateway model.VIPGateway) (answered bool, err error) {
	link, entry, err := k.neighbourEntry(gateway)
	if err != nil || isStatic(entry) {
		return err == nil, err
	}
	probe := netlink.Neigh{LinkIndex: link, IP: gateway.Addr.AsSlice(), Flags: netlink.NTF_USE}
	if entry.State&(netlink.NUD_REACHABLE|netlink.NUD_STALE|netlink.NUD_DELAY) != 0 {
		probe.HardwareAddr, probe.State, probe.Flags = entry.HardwareAddr, netlink.NUD_PROBE, entry.Flags&netlink.NTF_ROUTER
	}
	if err := k.handle.NeighSet(&probe); err != nil {
		return false, fmt.Errorf("probe gateway %s on %s: %w", gateway.Addr, gateway.Interface, err)
	}
	return entry.State == netlink.NUD_REACHABLE, nil
}

// AskGateway sends an ARP request to a gateway from the given sender address, and stores the reply in the kernel's
// neighbour table. It is for a node without an IPv4 address on the gateway's link. On such a node the kernel's own ARP
// requests have a sender address from another subnet, and many routers ignore them.
func (k *Kernel) AskGateway(gateway model.VIPGateway, sender netip.Addr) error {
	link, entry, err := k.neighbourEntry(gateway)
	if err != nil || isStatic(entry) {
		return err
	}
	mac, err := layer2.Resolve(link, sender, gateway.Addr)
	if err == nil {
		err = k.handle.NeighSet(&netlink.Neigh{LinkIndex: link, IP: gateway.Addr.AsSlice(), HardwareAddr: mac, State: netlink.NUD_REACHABLE})
	}
	if err != nil {
		return fmt.Errorf("ask for the MAC address of gateway %s on %s: %w", gateway.Addr, gateway.Interface, err)
	}
	return nil
}

// neighbourEntry returns the index of a gateway's interface, and its neighbour entry or the zero value.
func (k *Kernel) neighbourEntry(gateway model.VIPGateway) (index int, entry netlink.Neigh, err error) {
	link, err := k.linkByName(gateway.Interface)
	if err != nil {
		return 0, entry, fmt.Errorf("find interface %s: %w", gateway.Interface, err)
	}
	if link.Attrs().RawFlags&unix.IFF_NOARP != 0 { // a tunnel, for example, has no neighbour entries
		return link.Attrs().Index, netlink.Neigh{State: netlink.NUD_NOARP}, nil
	}
	all, err := k.neighbours(link)
	if i := slices.IndexFunc(all, func(n netlink.Neigh) bool { return n.IP.Equal(gateway.Addr.AsSlice()) }); i >= 0 {
		entry = all[i]
	}
	return link.Attrs().Index, entry, err
}

// isStatic reports whether a neighbour entry is static or externally learned, so that Fairlead must not overwrite it.
func isStatic(entry netlink.Neigh) bool {
	return entry.State&(netlink.NUD_PERMANENT|netlink.NUD_NOARP) != 0 || entry.Flags&netlink.NTF_EXT_LEARNED != 0
}
