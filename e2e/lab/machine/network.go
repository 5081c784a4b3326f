package machine

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Configure adds links, addresses and routes to a host.
func (m *Machine) Configure(host string, network Network) error {
	s, err := m.space(host)
	if err != nil {
		return err
	}
	err = s.do(func() error {
		if err := linkUp("lo"); err != nil {
			return err
		}
		for _, sysctl := range network.Sysctls {
			if err := setSysctl(sysctl); err != nil {
				return err
			}
		}
		return nil
	})
	for _, link := range network.Links {
		if err == nil {
			err = m.addLink(s, link)
		}
	}
	if err == nil {
		err = s.do(func() error { return address(network) })
	}
	if err != nil {
		return fmt.Errorf("network of host %s: %w", host, err)
	}
	return nil
}

func setSysctl(sysctl Sysctl) error {
	path := filepath.Join("/proc/sys", sysctl.Path)
	err := os.WriteFile(path, []byte(sysctl.Value), 0)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("set sysctl %s to %s: %w", sysctl.Path, sysctl.Value, err)
	}
	// A kernel without the feature does not need the setting.
	return nil
}

// addLink creates a link on s. For a veth, addLink also sets the peer up.
func (m *Machine) addLink(s *space, link Link) error {
	var mac net.HardwareAddr
	if link.MAC != "" {
		var err error
		mac, err = net.ParseMAC(link.MAC)
		if err != nil {
			return fmt.Errorf("link %s: %w", link.Name, err)
		}
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr = link.Name, mac
	var peer *space
	var add netlink.Link
	switch link.Kind {
	case Existing:
	case Bridge:
		off := false
		add = &netlink.Bridge{LinkAttrs: attrs, MulticastSnooping: &off}
	case Tap:
		add = &netlink.Tuntap{
			LinkAttrs: attrs, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_DEFAULTS,
		}
	case Veth:
		var err error
		peer, err = m.space(link.Peer.Host)
		if err != nil {
			return fmt.Errorf("link %s: %w", link.Name, err)
		}
		add = &netlink.Veth{
			LinkAttrs: attrs, PeerName: link.Peer.Name, PeerNamespace: netlink.NsFd(int(peer.ns)),
		}
	default:
		return fmt.Errorf("link %s is of kind %q, which is none", link.Name, link.Kind)
	}
	err := s.do(func() error {
		if add != nil {
			if err := netlink.LinkAdd(add); err != nil {
				return fmt.Errorf("add link %s: %w", link.Name, err)
			}
		}
		return linkUp(link.Name)
	})
	if err != nil || peer == nil {
		return err
	}
	return peer.do(func() error { return attachPeer(link.Peer) })
}

// attachPeer connects the peer of a veth to its bridge, if any, and sets the peer up. Without a
// bridge, the peer is usually the node's side of a link to a pod. Duplicate address detection would
// delay its neighbour requests for a second. A real pod takes longer to become ready, but a pod of
// the lab does not.
func attachPeer(peer Peer) error {
	if peer.Bridge != "" {
		port, err := netlink.LinkByName(peer.Name)
		if err != nil {
			return fmt.Errorf("find link %s: %w", peer.Name, err)
		}
		bridge, err := netlink.LinkByName(peer.Bridge)
		if err != nil {
			return fmt.Errorf("find bridge %s: %w", peer.Bridge, err)
		}
		if err := netlink.LinkSetMaster(port, bridge); err != nil {
			return fmt.Errorf("put link %s into bridge %s: %w", peer.Name, peer.Bridge, err)
		}
	} else if err := setSysctl(Sysctl{
		Path: "net/ipv6/conf/" + peer.Name + "/accept_dad", Value: "0",
	}); err != nil {
		return err
	}
	return linkUp(peer.Name)
}

func linkUp(name string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("bring link %s up: %w", name, err)
	}
	return nil
}

func address(network Network) error {
	for _, a := range network.Addresses {
		link, err := netlink.LinkByName(a.Link)
		if err != nil {
			return fmt.Errorf("find link %s: %w", a.Link, err)
		}
		addr := &netlink.Addr{IPNet: ipNet(a.Prefix)}
		if a.Prefix.Addr().Is6() {
			addr.Flags = unix.IFA_F_NODAD
		}
		if err := netlink.AddrReplace(link, addr); err != nil {
			return fmt.Errorf("add address %s to link %s: %w", a.Prefix, a.Link, err)
		}
	}
	for _, r := range network.Routes {
		route := &netlink.Route{Dst: ipNet(r.To), Scope: netlink.SCOPE_UNIVERSE}
		if r.Via.IsValid() {
			route.Gw = r.Via.AsSlice()
		} else if r.To.Addr().Is4() {
			route.Scope = netlink.SCOPE_LINK
		}
		if r.Link != "" {
			link, err := netlink.LinkByName(r.Link)
			if err != nil {
				return fmt.Errorf("find link %s: %w", r.Link, err)
			}
			route.LinkIndex = link.Attrs().Index
		}
		if err := netlink.RouteReplace(route); err != nil {
			return fmt.Errorf("add route to %s: %w", r.To, err)
		}
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// Unplug sets all links of a host down, so that no more packets leave the host. After an error it
// continues, and returns the last error.
func (m *Machine) Unplug(host string) error {
	s, err := m.space(host)
	if err != nil {
		return err
	}
	return s.do(func() error {
		links, err := netlink.LinkList()
		if err != nil {
			return fmt.Errorf("list links of host %s: %w", host, err)
		}
		var last error
		for _, link := range links {
			if err := netlink.LinkSetDown(link); err != nil {
				last = fmt.Errorf("take link %s of host %s down: %w", link.Attrs().Name, host, err)
			}
		}
		return last
	})
}

// deleteVeths deletes the veths in the namespace of the calling thread, together with their peers.
func deleteVeths() error {
	links, err := netlink.LinkList()
	if err != nil {
		return fmt.Errorf("list links: %w", err)
	}
	for _, link := range links {
		if link.Type() != "veth" {
			continue
		}
		// If both ends are here, the second has gone with the first.
		if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
			return fmt.Errorf("delete link %s: %w", link.Attrs().Name, err)
		}
	}
	return nil
}
