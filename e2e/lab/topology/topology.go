// Package topology is the address plan of the lab. It defines the names of hosts, their addresses
// and their routes. It is pure: package machine creates the networks that it describes.
package topology

import (
	"fmt"
	"net/netip"
)

// Names of hosts, interfaces and bridges.
const (
	ControlPlane = "control-plane"
	Fabric       = "fabric"
	Client       = "client"
	Router       = "router"
	Far          = "far"

	// Bridge is the LAN's bridge in the fabric.
	Bridge = "br0"
	// Interface is the name of every host's network interface.
	Interface = "eth0"
)

// MaxNodes is the number of nodes for which the plan has addresses and port names.
const MaxNodes = 250

// Families are the address families of a lab.
type Families struct{ V4, V6 bool }

// ParseFamilies parses ipv4, ipv6 or dual.
func ParseFamilies(text string) (Families, error) {
	switch text {
	case "ipv4":
		return Families{V4: true}, nil
	case "ipv6":
		return Families{V6: true}, nil
	case "dual":
		return Families{V4: true, V6: true}, nil
	}
	return Families{}, fmt.Errorf("families %q: want ipv4, ipv6 or dual", text)
}

// String returns the text that ParseFamilies reads.
func (f Families) String() string {
	switch {
	case !f.V6:
		return "ipv4"
	case !f.V4:
		return "ipv6"
	}
	return "dual"
}

// Has reports whether the lab uses the address family of a.
func (f Families) Has(a netip.Addr) bool {
	if a.Is4() {
		return f.V4
	}
	return f.V6
}

// prefixes parses texts and returns prefixes of the lab's families.
func (f Families) prefixes(texts ...string) []netip.Prefix {
	var kept []netip.Prefix
	for _, text := range texts {
		if p := netip.MustParsePrefix(text); f.Has(p.Addr()) {
			kept = append(kept, p)
		}
	}
	return kept
}

// ServiceCIDRs returns the ranges of cluster IPs.
func (f Families) ServiceCIDRs() []netip.Prefix {
	return f.prefixes("10.96.0.0/16", "fd00:96::/112")
}

// ClusterCIDRs returns the ranges of all pods.
func (f Families) ClusterCIDRs() []netip.Prefix {
	return f.prefixes("10.244.0.0/16", "fd00:244::/32")
}

// LAN returns the network of the nodes.
func (f Families) LAN() []netip.Prefix { return f.prefixes("10.87.0.0/16", "fd87::/64") }

// NodeNet returns the part of the LAN that has all nodes and no other host.
func (f Families) NodeNet() []netip.Prefix { return f.prefixes("10.87.0.0/24", "fd87::/116") }

// FarNet returns the network behind the router.
func (f Families) FarNet() []netip.Prefix { return f.prefixes("10.88.0.0/24", "fd88::/64") }

// RoutedNet returns the network for VIPs that nodes announce by BGP. No host of the lab is in it.
func (f Families) RoutedNet() []netip.Prefix { return f.prefixes("198.51.100.0/24", "fd51::/64") }

// controlNet returns the network of the controller replicas.
func (f Families) controlNet() []netip.Prefix {
	return f.prefixes("172.30.128.0/17", "fd30:1::/32")
}

// API returns the control plane's address towards the fabric. The API server advertises it.
func (f Families) API() []netip.Prefix { return f.prefixes("172.30.0.1/30", "fd30::1/64") }

// Uplink returns the fabric's address towards the control plane. The agent listens there.
func (f Families) Uplink() []netip.Prefix { return f.prefixes("172.30.0.2/30", "fd30::2/64") }

// Node returns the name of node i, counted from 1.
func Node(i int) string { return fmt.Sprintf("n%d", i) }

// Decimal numbers appear unchanged as hexadecimal digits in IPv6 addresses: node 12 is fd87::12.

// NodeAddresses returns the addresses of node i on the LAN.
func (f Families) NodeAddresses(i int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("10.87.0.%d/16", i), fmt.Sprintf("fd87::%d/64", i))
}

// PodCIDRs returns the pod ranges of node i. As in most clusters, the node's number is the fourth group of the IPv6 range.
// Pods of different nodes can then have the same hash in the IPVS scheduler mh.
func (f Families) PodCIDRs(i int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("10.244.%d.0/24", i), fmt.Sprintf("fd00:244:0:%d::/64", i))
}

// PodAddresses returns the addresses of the k-th pod that was added to node i, counted from 1.
func (f Families) PodAddresses(i, k int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("10.244.%d.%d/32", i, k+1),
		fmt.Sprintf("fd00:244:0:%d::%d/128", i, k+1))
}

// MaxPods is the number of pods that can be added to a node during a run. Addresses are not
// reused.
const MaxPods = 250

// podGateways returns a node's addresses towards its pods.
func (f Families) podGateways(i int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("10.244.%d.1/32", i), fmt.Sprintf("fd00:244:0:%d::1/128", i))
}

func (f Families) gateways() []netip.Prefix {
	return f.prefixes("10.87.255.254/16", "fd87::ffff/64")
}

func (f Families) clientAddresses() []netip.Prefix {
	return f.prefixes("10.87.1.1/16", "fd87::1:1/64")
}

func (f Families) routerLAN() []netip.Prefix {
	return f.prefixes("10.87.254.1/16", "fd87::fe:1/64")
}

func (f Families) routerFar() []netip.Prefix { return f.prefixes("10.88.0.1/24", "fd88::1/64") }

func (f Families) farAddresses() []netip.Prefix { return f.prefixes("10.88.0.2/24", "fd88::2/64") }

// Controller returns the name of a controller replica's host, counted from 0.
func Controller(name string, k int) string { return fmt.Sprintf("%s-%d", name, k) }

func (f Families) controllerAddresses(k int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("172.30.128.%d/30", 4*k+2), fmt.Sprintf("fd30:1:%d::2/64", k))
}

func (f Families) controllerGateways(k int) []netip.Prefix {
	return f.prefixes(fmt.Sprintf("172.30.128.%d/30", 4*k+1), fmt.Sprintf("fd30:1:%d::1/64", k))
}

// MaxReplicas is the number of controller replicas for which the plan has addresses.
const MaxReplicas = 50

// Addresses returns the addresses of prefixes.
func Addresses(prefixes []netip.Prefix) []netip.Addr {
	addresses := make([]netip.Addr, len(prefixes))
	for i, p := range prefixes {
		addresses[i] = p.Addr()
	}
	return addresses
}

// Join returns prefixes separated by commas, as flags of Kubernetes expect them.
func Join(prefixes []netip.Prefix) string {
	text := ""
	for i, p := range prefixes {
		if i > 0 {
			text += ","
		}
		text += p.String()
	}
	return text
}
