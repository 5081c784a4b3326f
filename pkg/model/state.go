package model

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
)

// NodeState is the desired kernel state of a node. All lists are sorted and contain no duplicates.
type NodeState struct {
	// VIPs are programmed on the holder and on all standbys.
	VIPs VIPs
	Shared
	// Bindings are the VIPs that the node holds. The node binds and announces them.
	Bindings []Binding
	// Routed are the VIPs that routers send to this node and to others. The VIPs exist on the node,
	// and no neighbour learns of them.
	Routed []netip.Addr
	// Passed are VIPs of other nodes that are in no network of their interface. The node needs a route to
	// pass packets on to the holder.
	Passed []Binding
}

// VIP is the state of one VIP in nftables and IPVS. Nobody changes a VIP that is in a NodeState. So
// the same pointer means the same state, and each layer skips it.
type VIP struct {
	Addr netip.Addr
	// Exposed opens all ports to other programs of the holder. Otherwise only the ports of Servers,
	// Receivers and Delegated are open.
	Exposed bool
	Servers []Server
	// Receivers are the frontends that the node serves as a backend. The VIP exists on the node but is
	// not announced.
	Receivers []Receiver
	// Delegated are the frontends whose connections the cluster's service proxy takes.
	Delegated []Frontend
	// InternalProxied are the frontends of Servers whose connections from this node and its pods the service
	// proxy takes.
	InternalProxied []Frontend
	// Detours has the way past host ports for each of Delegated and InternalProxied. Endpoints are theirs that may
	// be on this node.
	Detours   []Detour
	Endpoints []netip.Addr
	// OneWay are the TCP frontends whose clients outside the cluster all go to other hosts unchanged. No
	// answer to them passes this node.
	OneWay []Frontend
	// SourceRanges restrict access to frontends. A frontend without a range is open to everybody.
	SourceRanges []SourceRanges
	// Barred are the restricted frontends that the node's own processes may not use.
	Barred []Frontend
	// Translations are for backends that must not see the node's address.
	Translations []Translation
	// Relayed are the frontends whose clients go to the relay.
	Relayed []Relayed
	// Dead are the TCP backends that get no new connections because their node is dead, in the order of the plan.
	Dead []DeadBackend
}

// DeadBackend is a backend on a dead node, which Kubernetes has not given up yet.
type DeadBackend struct {
	Frontend Frontend
	Backend  netip.AddrPort
	Node     string
}

// Shared is the state that several VIPs of a node may need.
type Shared struct {
	// Inside lists networks whose connections always get the node's address as source, even if the
	// backend is FromClient. Otherwise the replies would not return through IPVS on the node.
	// Connections of backends to their own VIP are translated, too.
	Inside []netip.Prefix
	// Wrapped are the addresses of this node that take packets in tunnels, and only from Senders.
	Wrapped, Senders []netip.Addr
	// Carriers say where the pods of other nodes are, for frontends that are Outside. Uplinks are the
	// interfaces of clients outside the cluster.
	Carriers []Carrier
	Uplinks  []string
	// Pods are the backends that are pods of this node. Their first packets take the loop: see LoopOut.
	// The unspecified address stands for any pod that an EndpointSlice may name without its node.
	Pods []netip.Addr
	// Wraps says that the node sends packets through tunnels to other nodes with forwarding Tunnel.
	Wraps bool
	// Multipath says that routers send a VIP to this node and to others.
	Multipath bool
	// Relays says that a VIP has frontends whose clients go to the relay.
	Relays bool
	// ProxyBound has the delegated frontends of the whole cluster if kube-proxy runs in ipvs mode. kube-proxy
	// then gives every node their addresses, and makes IPVS services for them on the host.
	ProxyBound []Frontend
	// NodePortAddresses has an address of this node for each family, while a VIP has Detours.
	NodePortAddresses []netip.Addr
	// Sizes come from the trials of tunnels.
	Sizes Sizes

	// The datapath fills in the remaining fields from the kernel.

	// Origins has the address from which this node reaches each of Pods.
	Origins map[netip.Addr]netip.Addr
	// PodLinks are the interfaces of pods. For source ranges, InternalProxied and Transparent these pods count as this node.
	PodLinks []string
	// LoopLinks are the interfaces of pods, if Pods has the unspecified address.
	LoopLinks []string
	// Untracked are the frontends of OneWay whose clients outside the cluster skip conntrack.
	Untracked []Frontend
	// Detours are those of the VIPs whose frontends meet a host port.
	Detours []Detour
	// Guarded are the tunnel devices that no other program uses.
	Guarded []string
	// OtherTunnels says that other programs have tunnel devices which may take the packets for VIPs.
	OtherTunnels bool
}

// Compare orders VIPs by address.
func (v *VIP) Compare(other *VIP) int {
	if v == other {
		return 0
	}
	return v.Addr.Compare(other.Addr)
}

// Server returns the server of a frontend. A nil VIP has no servers.
func (v *VIP) Server(frontend Frontend) (Server, bool) {
	if v != nil {
		if i, found := slices.BinarySearchFunc(v.Servers, frontend, Server.Compare); found {
			return v.Servers[i], true
		}
	}
	return Server{}, false
}

// Receives reports whether the node serves a frontend as a backend. The VIP may be nil.
func (v *VIP) Receives(frontend Frontend) bool {
	return v != nil &&
		slices.ContainsFunc(v.Receivers, func(r Receiver) bool { return r.Frontend == frontend })
}

// WithServers returns a copy of the VIP with other servers.
func (v *VIP) WithServers(servers []Server) *VIP {
	other := *v
	other.Servers = servers
	return &other
}

// VIPs are sorted by address.
type VIPs []*VIP

// Closed returns VIPs without open ports.
func Closed(addrs ...netip.Addr) VIPs {
	vips := make(VIPs, len(addrs))
	for i, addr := range addrs {
		vips[i] = &VIP{Addr: addr}
	}
	return Sorted(vips, (*VIP).Compare)
}

// Serving returns VIPs that have nothing but servers.
func Serving(servers ...Server) (vips VIPs) {
	for _, server := range Sorted(servers, CompareServers) {
		if len(vips) == 0 || vips[len(vips)-1].Addr != server.Addr {
			vips = append(vips, &VIP{Addr: server.Addr})
		}
		last := vips[len(vips)-1]
		last.Servers = append(last.Servers, server)
	}
	return vips
}

// Find returns the VIP with an address, or nil.
func (l VIPs) Find(addr netip.Addr) *VIP {
	i, found := slices.BinarySearchFunc(l, addr,
		func(v *VIP, addr netip.Addr) int { return v.Addr.Compare(addr) })
	if !found {
		return nil
	}
	return l[i]
}

// With returns a list in which some VIPs are added or replaced.
func (l VIPs) With(some ...*VIP) VIPs {
	if len(some) == 0 {
		return l
	}
	out := make(VIPs, 0, len(l))
	for old, now := range Pairs(l, Sorted(some, (*VIP).Compare), (*VIP).Compare) {
		out = append(out, cmp.Or(cmp.Or(now...), cmp.Or(old...)))
	}
	return out
}

// Since returns the old and the new state of each VIP that may have changed: see Changes.
func (l VIPs) Since(before VIPs) iter.Seq2[*VIP, *VIP] { return Changes(before, l, (*VIP).Compare) }

// Addrs returns the addresses.
func (l VIPs) Addrs() (addrs []netip.Addr) {
	for _, vip := range l {
		addrs = append(addrs, vip.Addr)
	}
	return addrs
}

// Servers returns the servers of all VIPs.
func (l VIPs) Servers() (servers []Server) {
	for _, vip := range l {
		servers = append(servers, vip.Servers...)
	}
	return servers
}

// Receivers returns the receivers of all VIPs.
func (l VIPs) Receivers() (receivers []Receiver) {
	for _, vip := range l {
		receivers = append(receivers, vip.Receivers...)
	}
	return receivers
}
