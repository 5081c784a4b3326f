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

// loopPriority is the usual priority of the routing rules of the policy loop.
const loopPriority = 76

// loopRoutes lead packets with a mark to one of the two veths of the policy loop. No packet takes the second
// route: it is for firewalls that look up the route back to the source of a packet from the policy loop.
var loopRoutes = []struct {
	mark   model.Mark
	table  int
	device string
}{{model.LoopLeaves, 7476, model.LoopOut}, {model.LoopReturns, 7477, model.LoopIn}}

// loopMAC is the address of both veths. A device without ARP sends to its own address.
var loopMAC = net.HardwareAddr{0x02, 0xfa, 0, 0, 0x74, 0x76}

// EnsurePolicyLoop sets up the veths, routes and routing rules of the policy loop for pods of this node: see
// model.LoopOut. The result lacks addresses of the node itself, and the pods of an address family that failed.
// Without pods the policy loop does not exist.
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
		inFamily := func(pod netip.Addr) bool { return family(pod) == ipFamily }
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

// AddLoopPlaceholder completes the policy loop. A placeholder is a local address, so the nftables table must close it first.
func (k *Kernel) AddLoopPlaceholder() (changed int, err error) {
	link, err := k.link(model.LoopIn)
	if err != nil {
		return 0, fmt.Errorf("find device %s: %w", model.LoopIn, err)
	}
	return k.ensureIPv4(link)
}

// findPodSourceIPs returns the pods that are not on the host's network, with the source IP of the route to each.
func (k *Kernel) findPodSourceIPs(pods []netip.Addr) model.PolicyLoop {
	loop := model.PolicyLoop{SourceIPs: map[netip.Addr]netip.Addr{}}
	for _, pod := range pods {
		routes, _ := k.handle.RouteGet(pod.AsSlice()) // the pod may have no route yet
		if len(routes) > 0 && !pod.IsUnspecified() {
			if routes[0].Type == unix.RTN_LOCAL {
				continue // on the host's network, where no NetworkPolicy applies
			}
			if source, ok := netip.AddrFromSlice(routes[0].Src); ok {
				loop.SourceIPs[pod] = source.Unmap()
			}
		}
		loop.Pods = append(loop.Pods, pod)
	}
	return loop
}

func noVeth(err error) error {
	return fmt.Errorf("cannot create the devices %s and %s: %w. Run modprobe veth on the node", model.LoopOut,
		model.LoopIn, err)
}

func (k *Kernel) addLoopDevices() (changed int, err error) {
	if _, err := k.link(model.LoopOut); errors.As(err, &netlink.LinkNotFoundError{}) {
		const mtu = 65535 // the pod's link limits the size of packets
		if err := k.handle.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: model.LoopOut, MTU: mtu, HardwareAddr: loopMAC},
			PeerName:  model.LoopIn, PeerMTU: mtu, PeerHardwareAddr: loopMAC,
		}); err != nil {
			return 0, noVeth(err)
		}
		changed++
	}
	// The veth that comes up last has a carrier at once, and can send.
	for _, name := range []string{model.LoopIn, model.LoopOut} {
		link, err := k.link(name)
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
		link, err := k.link(r.device)
		if err != nil {
			return changed, fmt.Errorf("find device %s: %w", r.device, err)
		}
		err = k.handle.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: all, Table: r.table})
		if err == nil {
			changed++
		}
		if err == nil || errors.Is(err, unix.EEXIST) {
			var made int
			made, err = k.setRules(family, r.table, loopPriority, selector{from: []string{"lo"}, mark: r.mark})
			changed += made
		}
		if err != nil {
			return changed, fmt.Errorf("cannot route %s to device %s in table %d: %w. Check that the kernel supports policy routing, "+
				"and that the pods' IP families are enabled on new devices", all, r.device, r.table, err)
		}
	}
	return changed, nil
}

// checkLoopRoute returns an error if the kernel would route the first packets for a pod past the policy loop.
func (k *Kernel) checkLoopRoute(pod netip.Addr) error {
	if pod.IsUnspecified() {
		return nil
	}
	link, noLink := k.link(model.LoopOut)
	routes, noRoute := k.handle.RouteGetWithOptions(pod.AsSlice(), &netlink.RouteGetOptions{Mark: uint32(model.LoopLeaves)})
	if noLink == nil && noRoute == nil && len(routes) > 0 && routes[0].LinkIndex != link.Attrs().Index {
		return fmt.Errorf("another routing rule with priority 0 or 1 matches the packets for device %s. Find it with ip rule or ip "+
			"-6 rule, and change its priority to a number above %d", model.LoopOut, loopPriority)
	}
	return nil
}

// removePolicyLoop removes the rules, and the devices with their routes.
func (k *Kernel) removePolicyLoop() (changed int, err error) {
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		for _, r := range loopRoutes {
			made, failure := k.setRules(family, r.table, loopPriority, selector{})
			changed += made
			err = errors.Join(err, failure)
		}
	}
	removed, failure := k.deleteLink(model.LoopOut)
	return changed + removed, errors.Join(err, failure)
}

// deleteLink deletes a device, if it exists.
func (k *Kernel) deleteLink(name string) (changed int, err error) {
	link, err := k.link(name)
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
