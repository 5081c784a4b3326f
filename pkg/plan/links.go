package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Links indexes the subnets in which nodes can send ARP or NDP probes for an address.
type Links struct {
	localNode         string
	localInterfaces   []model.Interface       // the interfaces of localNode
	firstNodeBySubnet map[netip.Prefix]string // for each subnet, the node on it whose name sorts first
	prefixLengths     []int                   // the distinct prefix lengths of the subnets
}

// LinksOf indexes the interfaces of all nodes that have a live speaker. self is the name of this node.
func LinksOf(nodes []NodeInfo, self string) Links {
	l := Links{localNode: self, firstNodeBySubnet: map[netip.Prefix]string{}}
	for _, node := range nodes {
		for _, item := range node.Interfaces {
			if item.MAC == "" {
				continue // a device without a MAC address, such as a tunnel, cannot use ARP or NDP
			}
			if node.Name == self {
				l.localInterfaces = append(l.localInterfaces, item)
			}
			for _, network := range item.Prefixes {
				if first, known := l.firstNodeBySubnet[network]; !known || node.Name < first {
					l.firstNodeBySubnet[network] = node.Name
				}
				if !slices.Contains(l.prefixLengths, network.Bits()) {
					l.prefixLengths = append(l.prefixLengths, network.Bits())
				}
			}
		}
	}
	return l
}

// Lookup returns this node's interface on the link of a VIP, and the node on that link whose name sorts first. Each result is
// empty if there is none.
func (l Links) Lookup(addr netip.Addr, vip *v1alpha1.VIP) (iface, first string) {
	for _, bits := range l.prefixLengths {
		network, _ := addr.Prefix(bits) // a length from the other IP family matches no subnet
		if node, known := l.firstNodeBySubnet[network]; known && (first == "" || node < first) {
			first = node
		}
	}
	var named []string
	if vip.Spec.OnLAN() {
		named = vip.Spec.Interfaces
	}
	if first != "" || len(named) > 0 {
		iface, _ = Interface(l.localInterfaces, addr, named) // "" if this node is not on the link
	}
	if first == "" && iface != "" {
		first = l.localNode
	}
	return iface, first
}
