package netif

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// probeTTL is the TTL of the packet that LacksRoute sends. It is enough to reach a node through two layers of
	// routers, and expires soon if the packet goes elsewhere.
	probeTTL      = 6
	probeProtocol = model.RouteProbeProtocol
	probeTimeout  = 500 * time.Millisecond
)

// LacksRoute tests whether a router is missing the route to a VIP. It sends one packet for the VIP to the router, and
// returns true if an ICMP error says that there is no route, or that the TTL expired. false does not prove that the
// route exists, because routers may drop packets silently. from is an address of this node.
func (k *Kernel) LacksRoute(name string, router, from, vip netip.Addr) (bool, error) {
	hop, err := k.neighbourAddress(name, router)
	if err != nil {
		return false, err
	}

	network := "ip4:1"
	protocol := uint16(unix.ETH_P_IP)
	if vip.Is6() {
		network = "ip6:58"
		protocol = unix.ETH_P_IPV6
	}
	hop.Protocol = binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, protocol))

	icmp, err := net.ListenIP(network, &net.IPAddr{IP: from.AsSlice()})
	if err != nil {
		return false, fmt.Errorf("listen for ICMP: %w", err)
	}
	defer func() { _ = icmp.Close() }()

	// The VIP is local on this node, so a routed packet would never leave it. A packet socket bypasses routing.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false, fmt.Errorf("open a packet socket: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()

	packet, addresses := routeProbePacket(from, vip)
	err = errors.Join(unix.Sendto(fd, packet, 0, hop), icmp.SetReadDeadline(time.Now().Add(probeTimeout)))
	for buffer := make([]byte, 256); err == nil; {
		var n int
		n, _, err = icmp.ReadFrom(buffer)
		if err == nil && bytes.Contains(buffer[:n], addresses) &&
			isNoRouteICMP(vip.Is4(), buffer[0], buffer[1]) {
			return true, nil
		}
	}

	if errors.Is(err, os.ErrDeadlineExceeded) {
		return false, nil
	}
	return false, fmt.Errorf("ask %s for %s: %w", router, vip, err)
}

// HasNeighbour reports whether the kernel has resolved an address on a link by ARP or NDP. It sends no packet, so the result
// only has a meaning after an attempt to reach the address.
func (k *Kernel) HasNeighbour(name string, addr netip.Addr) (bool, error) {
	_, err := k.neighbourAddress(name, addr)
	if errors.Is(err, errNoNeighbour) {
		return false, nil
	}
	return err == nil, err
}

var errNoNeighbour = errors.New("not a neighbor")

// neighbourAddress returns a host's link-layer address from the kernel's neighbour table. It does not send ARP or NDP,
// so the node must have contacted the host recently.
func (k *Kernel) neighbourAddress(name string, addr netip.Addr) (*unix.SockaddrLinklayer, error) {
	link, err := k.linkByName(name)
	if err != nil {
		return nil, err
	}
	all, err := k.neighbours(link)
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(all, func(n netlink.Neigh) bool { return n.IP.Equal(addr.AsSlice()) })
	switch {
	case i >= 0 && len(all[i].HardwareAddr) > 0:
	case link.Attrs().RawFlags&unix.IFF_NOARP != 0: // such as WireGuard
		return nil, fmt.Errorf("interface %s does not use ARP or NDP", name)
	default:
		return nil, fmt.Errorf("%s is %w on %s", addr, errNoNeighbour, name)
	}

	hop := &unix.SockaddrLinklayer{Ifindex: link.Attrs().Index}
	hop.Halen = uint8(copy(hop.Addr[:], all[i].HardwareAddr))
	return hop, nil
}

// routeProbePacket returns the packet that LacksRoute sends. The packet has 8 bytes of payload, which is as much as an
// ICMP error must quote. The result addresses is the packet's source and destination address. The caller looks for
// these bytes in ICMP errors, to recognize the error that this packet caused.
func routeProbePacket(from, to netip.Addr) (packet, addresses []byte) {
	return ippacket.New(from, to, probeProtocol, probeTTL, make([]byte, 8)), append(from.AsSlice(), to.AsSlice()...)
}

// isNoRouteICMP reports whether an ICMP type and code are "time exceeded", or a kind of "unreachable" that is
// about routes and not about firewalls (RFC 792, RFC 4443).
func isNoRouteICMP(is4 bool, kind, code byte) bool {
	if is4 {
		const unreachable, timeExceeded = 3, 11
		return kind == timeExceeded || (kind == unreachable && code <= 1)
	}
	const unreachable, timeExceeded = 1, 3
	return kind == timeExceeded || (kind == unreachable && code == 0)
}
