package netif

import (
	"net"
	"regexp"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/model"
)

// ForwardGuards returns a guard for each IP family in which Fairlead has turned on forwarding. coversAll is true if the
// guards apply to packets from every interface that is up, so that no container or VPN depends on forwarding.
//
// A guard applies to packets from the host's networks to each other, and to the interfaces that existed before the
// change, such as a VPN client. A container network or a VPN that appears later is exempt, because its program would
// have turned forwarding on, too. Packets from containers and VPNs are exempt, too.
//
// Docker is the exception. It sets the policy DROP for forwarded packets only if it turns forwarding on itself, and up to
// version 27 nothing else protects unpublished ports. So on a host with Docker, the guard also closes the local bridges.
func (k *Kernel) ForwardGuards(changes []model.ForwardingChange) (guards []model.ForwardGuard, coversAll bool, err error) {
	links, err := k.links()
	if err != nil {
		return nil, false, err
	}
	guards, coversAll = forwardGuardsOf(changes, links)
	return guards, coversAll, nil
}

func forwardGuardsOf(changes []model.ForwardingChange, links []netlink.Link) (guards []model.ForwardGuard, coversAll bool) {
	coversAll = true
	for _, change := range changes {
		guard := model.ForwardGuard{IPv6: change.IPv6, AllowsIPsec: change.HasIPsec}
		for _, link := range links {
			name, flags := link.Attrs().Name, link.Attrs().Flags
			isNetwork := leadsToNetwork(link, links, change.Interfaces)
			// The kernel creates tunl0 and ip6tnl0 with their modules, long before a network plugin uses them.
			existed := slices.Contains(change.Interfaces, name) && name != "tunl0" && name != "ip6tnl0"

			if isNetwork || existed {
				guard.To = append(guard.To, name)
			}
			if isNetwork && !slices.Contains(change.Routing, name) {
				guard.From = append(guard.From, name)
			} else if flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp {
				coversAll = false
			}
			if isNetwork && link.Type() == "bridge" {
				guard.Bridges = append(guard.Bridges, name)
			}
		}

		guard.Closed, guard.LocalBridges = bridgesThatDockerCloses(links, change.Interfaces)
		guards = append(guards, guard)
	}
	return guards, coversAll
}

var (
	// dockerBridge matches the names that Docker gives its bridges. Users can choose others for further networks.
	dockerBridge = regexp.MustCompile(`^(docker0|docker_gwbridge|br-[0-9a-f]{12})$`)
	// routedBridge matches the bridges of libvirt and of network plugins, whose own rules override Docker's policy.
	routedBridge = regexp.MustCompile(`^(virbr\d+|cni0|kube-bridge)$`)
)

// bridgesThatDockerCloses returns the fields Closed and LocalBridges of a guard. Both are empty on a host without Docker.
func bridgesThatDockerCloses(links []netlink.Link, existed []string) (closed, local []string) {
	for _, link := range links {
		if link.Type() == "bridge" && !leadsToNetwork(link, links, existed) {
			local = append(local, link.Attrs().Name)
		}
	}
	if !slices.ContainsFunc(local, dockerBridge.MatchString) {
		return nil, nil
	}
	return slices.DeleteFunc(slices.Clone(local), routedBridge.MatchString), local
}

// leadsToNetwork reports whether other machines are directly connected to an interface. existed lists the interfaces
// from before forwarding was turned on.
func leadsToNetwork(link netlink.Link, all []netlink.Link, existed []string) bool {
	attrs := link.Attrs()
	switch link.Type() {
	case "device":
		return attrs.EncapType == "ether" || attrs.EncapType == "infiniband"
	case "vlan", "bond", "team", "macvlan", "ipvlan", "ipoib", "dsa":
		return true
	case "veth", "openvswitch": // a later one leads to a container, an earlier one to the LAN of a host that is a container itself
		return slices.Contains(existed, attrs.Name)
	case "bridge", "vrf":
		return slices.ContainsFunc(all, func(port netlink.Link) bool {
			return port.Attrs().MasterIndex == attrs.Index && leadsToNetwork(port, all, existed)
		})
	}
	return false
}
