package netif

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// loopPriority is the default priority of the routing rules of the policy loop. The policy loop is a veth pair through
// which connections from IPVS to this node's pods re-enter the node, so that NetworkPolicies apply to them.
const loopPriority = 76

// loopRoutes lists the routing table and the outgoing veth for each firewall mark of the policy loop, which is the veth
// pair that makes NetworkPolicies apply to connections from IPVS. The first entry routes packets into the loop. No
// packet is routed by the second entry. It exists so that packets that come out of the loop pass the reverse path
// checks of firewalls.
var loopRoutes = []struct {
	mark   model.Mark
	table  int
	device string
}{{model.LoopLeaves, 7476, model.LoopOut}, {model.LoopReturns, 7477, model.LoopIn}}

// loopMAC is the MAC address of both veths. A device with ARP turned off sends frames to its own MAC address, so the
// other end must have the same address to accept them.
var loopMAC = net.HardwareAddr{0x02, 0xfa, 0, 0, 0x74, 0x76}

// EnsurePolicyLoop sets up the veth pair, routes and routing rules that make NetworkPolicies apply to connections from
// IPVS to this node's pods (see model.LoopOut). The result does not include host-network pods, or the pods of an IP
// family whose setup failed. Without pods it removes the policy loop.
func (k *Kernel) EnsurePolicyLoop(pods []netip.Addr) (loop model.PolicyLoop, changed int, err error) {
	loop = k.findPodSourceIPs(pods)
	if len(loop.Pods) == 0 {
		changed, err = k.removePolicyLoop()
		return model.PolicyLoop{}, changed, err
	}

	changed, err = k.addLoopDevices()
	if err != nil {
		return model.PolicyLoop{}, changed, err
	}

	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		inFamily := func(pod netip.Addr) bool { return addressFamily(pod) == ipFamily }
		pods := slices.DeleteFunc(slices.Clone(loop.Pods), func(pod netip.Addr) bool { return !inFamily(pod) })
		if len(pods) == 0 {
			continue
		}

		made, failure := k.addLoopRoutes(ipFamily)
		if failure == nil {
			failure = k.checkLoopRoute(slices.MaxFunc(pods, netip.Addr.Compare))
		}
		changed += made
		if failure != nil {
			loop.Pods = slices.DeleteFunc(loop.Pods, inFamily)
			err = failure
		}
	}
	return loop, changed, err
}

// AddLoopPlaceholder gives the veth model.LoopIn a link-local IPv4 address, because the reverse path filter drops
// packets from a device without one. The node then accepts packets for that address, so call this method only after the
// nftables rules that drop such packets are in place.
func (k *Kernel) AddLoopPlaceholder() (changed int, err error) {
	link, err := k.linkByName(model.LoopIn)
	if err != nil {
		return 0, fmt.Errorf("find device %s: %w", model.LoopIn, err)
	}
	return k.ensureIPv4Address(link)
}

// findPodSourceIPs returns the pods that are not on the host's network, with the source IP of the route to each.
func (k *Kernel) findPodSourceIPs(pods []netip.Addr) model.PolicyLoop {
	loop := model.PolicyLoop{SourceIPs: map[netip.Addr]netip.Addr{}}
	for _, pod := range pods {
		routes, _ := k.handle.RouteGet(pod.AsSlice()) // the pod may have no route yet
		if len(routes) > 0 && !pod.IsUnspecified() {
			if routes[0].Type == unix.RTN_LOCAL {
				continue // NetworkPolicies do not apply to host-network pods
			}
			if source, ok := netip.AddrFromSlice(routes[0].Src); ok {
				loop.SourceIPs[pod] = source.Unmap()
			}
		}
		loop.Pods = append(loop.Pods, pod)
	}
	return loop
}

func vethCreateError(err error) error {
	return fmt.Errorf("cannot create the devices %s and %s: %w. Run modprobe veth on the node", model.LoopOut,
		model.LoopIn, err)
}

func (k *Kernel) addLoopDevices() (changed int, err error) {
	if _, err := k.linkByName(model.LoopOut); errors.As(err, &netlink.LinkNotFoundError{}) {
		// Use the largest MTU, so that only the pod's own link limits the packet size.
		const mtu = 65535
		if err := k.handle.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: model.LoopOut, MTU: mtu, HardwareAddr: loopMAC},
			PeerName:  model.LoopIn, PeerMTU: mtu, PeerHardwareAddr: loopMAC,
		}); err != nil {
			return 0, vethCreateError(err)
		}
		changed++
	}
	// Bring up LoopOut last, because the end of a veth pair that comes up last has a carrier immediately, and can send.
	made, err := k.bringUpWithoutARP(model.LoopIn, model.LoopOut)
	return changed + made, err
}

func (k *Kernel) bringUpWithoutARP(names ...string) (changed int, err error) {
	for _, name := range names {
		link, err := k.linkByName(name)
		if err == nil && link.Attrs().RawFlags&(unix.IFF_UP|unix.IFF_NOARP) != unix.IFF_UP|unix.IFF_NOARP {
			changed++
			err = errors.Join(k.handle.LinkSetARPOff(link), k.handle.LinkSetUp(link))
		}
		if err != nil {
			return changed, fmt.Errorf("bring up device %s: %w", name, err)
		}
	}
	return changed, nil
}

func (k *Kernel) addLoopRoutes(family int) (changed int, err error) {
	all := &net.IPNet{IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)}
	if family == unix.AF_INET {
		all = &net.IPNet{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}
	}

	for _, r := range loopRoutes {
		link, err := k.linkByName(r.device)
		if err != nil {
			return changed, fmt.Errorf("find device %s: %w", r.device, err)
		}

		err = k.handle.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: all, Table: r.table})
		if err == nil {
			changed++
		}
		if err == nil || errors.Is(err, unix.EEXIST) {
			var made int
			made, err = k.setRules(family, r.table, loopPriority, ruleSelector{inputInterfaces: []string{"lo"}, mark: r.mark})
			changed += made
		}
		if err != nil {
			return changed, fmt.Errorf("cannot route %s to device %s in table %d: %w. Check that the kernel supports policy routing, "+
				"and that the pods' IP families are enabled on new devices", all, r.device, r.table, err)
		}
	}
	return changed, nil
}

// checkLoopRoute asks the kernel how it would route a packet for the pod that has the firewall mark model.LoopLeaves.
// It returns an error if another routing rule keeps the packet from entering the veth model.LoopOut.
func (k *Kernel) checkLoopRoute(pod netip.Addr) error {
	if pod.IsUnspecified() {
		return nil
	}
	link, noLink := k.linkByName(model.LoopOut)
	routes, noRoute := k.handle.RouteGetWithOptions(pod.AsSlice(), &netlink.RouteGetOptions{Mark: uint32(model.LoopLeaves)})
	foundBoth := noLink == nil && noRoute == nil && len(routes) > 0
	if foundBoth && routes[0].LinkIndex != link.Attrs().Index {
		return fmt.Errorf("another routing rule with priority 0 or 1 matches the packets for device %s. Find it with ip rule or ip "+
			"-6 rule, and change its priority to a number above %d", model.LoopOut, loopPriority)
	}
	return nil
}

// removePolicyLoop removes the routing rules and the veth pair that EnsurePolicyLoop has set up. The routes disappear
// with the veths.
func (k *Kernel) removePolicyLoop() (changed int, err error) {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		for _, r := range loopRoutes {
			made, failure := k.setRules(family, r.table, loopPriority, ruleSelector{})
			changed += made
			err = errors.Join(err, failure)
		}
	}
	removed, failure := k.deleteLink(model.LoopOut)
	return changed + removed, errors.Join(err, failure)
}

// deleteLink deletes a device, if it exists.
func (k *Kernel) deleteLink(name string) (changed int, err error) {
	link, err := k.linkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return 0, nil
	}
	if err == nil {
		err = k.handle.LinkDel(link)
	}
	if err != nil {
		return 0, fmt.Errorf("delete device %s: %w", name, err)
	}
	return 1, nil
}
