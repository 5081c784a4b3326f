package plan

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Links knows the networks in which nodes can probe for an address by ARP or NDP.
type Links struct {
	localNode         string
	localInterfaces   []model.Interface       // of the node
	firstNodeBySubnet map[netip.Prefix]string // the first node by name in each network
	prefixLengths     []int                   // of the networks
}

// LinksOf returns the links of all nodes with a living speaker, as the node self sees them.
func LinksOf(nodes []NodeInfo, self string) Links {
	l := Links{localNode: self, firstNodeBySubnet: map[netip.Prefix]string{}}
	for _, node := range nodes {
		for _, item := range node.Interfaces {
			if item.MAC == "" {
				continue // a tunnel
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

// Lookup returns the node's interface on the link of a VIP, and the first node by name on that link.
// Both may be empty.
func (l Links) Lookup(addr netip.Addr, vip *v1alpha1.VIP) (iface, first string) {
	for _, bits := range l.prefixLengths {
		network, _ := addr.Prefix(bits) // a length of the other family gives no known network
		if node, known := l.firstNodeBySubnet[network]; known && (first == "" || node < first) {
			first = node
		}
	}
	var named []string
	if vip.Spec.OnLAN() {
		named = vip.Spec.Interfaces
	}
	if first != "" || len(named) > 0 {
		iface, _ = Interface(l.localInterfaces, addr, named) // the node may be elsewhere
	}
	if first == "" && iface != "" {
		first = l.localNode
	}
	return iface, first
}
