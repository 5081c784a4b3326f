package model

import (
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
	// and ARP and NDP do not answer for them.
	Routed []netip.Addr
	// RoutesToHolders are VIPs of other nodes that are in no network of their interface. The node needs a route to
	// pass packets on to the holder.
	RoutesToHolders []Binding
	// NextHops are sorted by the names of their VIP objects.
	NextHops []NextHop
}

// NextHop leads the connections of a node and its pods to a VIP through another node, which serves the VIP.
type NextHop struct {
	VIP, Via  netip.Addr
	Interface string
}

// VIP is the state of one VIP in nftables and IPVS. A VIP in a NodeState is immutable. So each layer skips a VIP whose
// pointer has not changed.
type VIP struct {
	Addr netip.Addr
	// Exposed opens all ports to other programs of the holder. Otherwise only the ports of VirtualServices,
	// DSRBackends and ServiceProxyFrontends are open.
	Exposed         bool
	VirtualServices []VirtualService
	// PortRanges are the frontends of VirtualServices that have more than one port, or share a virtual service with a range.
	PortRanges []PortRange
	// DivertedSYNs are the frontends whose new connections from outside go to the virtual service of Frontend.ForSYNs.
	DivertedSYNs []Frontend
	// DSRBackends are the frontends that the node serves as a backend. The VIP exists on the node but is
	// not announced.
	DSRBackends []DSRBackend
	// HasOwnDSRBackend says that the node is a DSR backend of a frontend, as the holder or not.
	HasOwnDSRBackend bool
	// ForwardsByDSR says that a virtual service without a mark has forwarding Direct or Tunnel.
	ForwardsByDSR bool
	// OwnBackends are the backends at addresses of this node, for frontends with DSR or with backends of kind Nodes or Static.
	OwnBackends []OwnBackend
	// ServiceProxyFrontends are the frontends whose connections the cluster's service proxy takes.
	ServiceProxyFrontends []Frontend
	// InternalServiceProxyFrontends are the frontends of VirtualServices whose connections from this node and its pods the service
	// proxy takes.
	InternalServiceProxyFrontends []Frontend
	// HostPortRedirects has the way past host ports for each of ServiceProxyFrontends and InternalServiceProxyFrontends. Endpoints are theirs that may
	// be on this node.
	HostPortRedirects []HostPortRedirect
	Endpoints         []netip.Addr
	// DSRFrontends are the TCP frontends whose clients outside the cluster all go to other hosts unchanged. No
	// answer to them passes this node.
	DSRFrontends []Frontend
	// SourceRanges restrict access to frontends. A frontend without a range is open to everybody.
	SourceRanges []SourceRanges
	// DeniedLocally are the restricted frontends that the node's own processes may not use.
	DeniedLocally []Frontend
	// SNATs are for backends that must not see the node's address.
	SNATs []SNAT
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
	// MasqueradedNetworks lists networks whose connections always get the node's address as source, even if the
	// backend is FromClient. Otherwise the replies would not return through IPVS on the node.
	// Connections of backends to their own VIP are translated, too.
	MasqueradedNetworks []netip.Prefix
	// TunnelEndpoints are the addresses of this node that take packets in tunnels, and only from TunnelPeers. Without
	// endpoints no tunnel device is up for Fairlead, and with endpoints the devices have their guard.
	TunnelEndpoints, TunnelPeers []netip.Addr
	// TunnelDevices decapsulate the packets to those of TunnelEndpoints that are backends with forwarding Tunnel.
	TunnelDevices []string
	// PodTunnels say where the pods of other nodes are, for frontends that are Outside. Uplinks are the
	// interfaces of clients outside the cluster.
	PodTunnels []PodTunnel
	Uplinks    []string
	// Pods are the backends that are pods of this node. Their first packets take the policy loop: see LoopOut.
	// The unspecified address stands for any pod that an EndpointSlice may name without its node.
	Pods []netip.Addr
	// BalancesToPods says that IPVS in the host's namespace may send clients to pods.
	BalancesToPods bool
	// Encapsulates says that the node sends packets through tunnels to other nodes with forwarding Tunnel.
	Encapsulates bool
	// Multipath says that routers send a VIP to this node and to others.
	Multipath bool
	// UsesRelay says that a VIP has frontends whose clients go to the relay.
	UsesRelay bool
	// KubeProxyIPVSFrontends has the whole cluster's frontends with forwarding ServiceProxy if kube-proxy runs in
	// ipvs mode. kube-proxy then gives every node their addresses, and makes IPVS services for them on the host.
	KubeProxyIPVSFrontends []Frontend
	// NodePortAddresses has an address of this node for each family, while a VIP has HostPortRedirects.
	NodePortAddresses []netip.Addr
	// Gateways are the routers of VIPs that have their own, sorted.
	Gateways []GatewayRoute
	// Egress has the pods of this node that leave the cluster with a VIP as source IP, sorted, each pod once.
	Egress []Egress
	// ClusterNetworks has the addresses and pod networks of all nodes and the networks that pools name, if there are Gateways or Egress.
	ClusterNetworks []netip.Prefix
	// SideNetworks are the subnets of the interfaces that are no Uplinks, such as a storage network, if there are Gateways
	// and Egress. Pods reach them without egress, as they do without a gateway.
	SideNetworks []netip.Prefix
	// UsesPortRanges says that a VIP has PortRanges.
	UsesPortRanges bool
	// TunnelMTU comes from the tunnel probes.
	TunnelMTU TunnelMTU

	// The datapath fills in the remaining fields from the kernel.

	// PodSourceIPs has the address from which this node reaches each of Pods.
	PodSourceIPs map[netip.Addr]netip.Addr
	// PodLinks are the interfaces of pods. For source ranges, DSR, InternalServiceProxyFrontends and Transparent these pods count as this node.
	PodLinks []string
	// LoopLinks are the interfaces of pods, if Pods has the unspecified address.
	LoopLinks []string
	// Untracked are the frontends of DSRFrontends whose clients outside the cluster skip conntrack.
	Untracked []Frontend
	// HostPortRedirects are those of the VIPs whose frontends meet a host port.
	HostPortRedirects []HostPortRedirect
	// ProbesOwnBackends says that the node looks for host ports at some OwnBackends.
	ProbesOwnBackends bool
	// OwnTunnelDevices are the tunnel devices that no other program uses.
	OwnTunnelDevices []string
	// SharedTunnelDevices are the tunnel devices that only a speaker and fairlead-lb use. The speaker guards them.
	SharedTunnelDevices []string
	// OtherTunnels says that other programs have tunnel devices which may take the packets for VIPs.
	OtherTunnels bool
	// ShortTimeouts says that the timeouts of conntrack do not tell closed TCP connections from open ones.
	ShortTimeouts bool
	// Plain says that the VIPs are mere addresses, so that no rule may turn conntrack on: see Needs.
	Plain bool
}

// Compare orders VIPs by address.
func (v *VIP) Compare(other *VIP) int {
	if v == other {
		return 0
	}
	return v.Addr.Compare(other.Addr)
}

// VirtualService returns the virtual service of a frontend. A nil VIP has none.
func (v *VIP) VirtualService(frontend Frontend) (VirtualService, bool) {
	if v != nil {
		if i, found := slices.BinarySearchFunc(v.VirtualServices, frontend, VirtualService.Compare); found {
			return v.VirtualServices[i], true
		}
	}
	return VirtualService{}, false
}

// MarkedService returns the virtual service of a port with one kind of mark, such as Mark.IsOutside. The mark may differ
// from the port's hash: see SeparateMarks. A nil VIP has none.
func (v *VIP) MarkedService(port Frontend, isKind func(Mark) bool) (VirtualService, bool) {
	if v != nil {
		for _, service := range v.VirtualServices {
			if service.ByAddress() == port && isKind(service.Mark) {
				return service, true
			}
		}
	}
	return VirtualService{}, false
}

// IsDSRBackend reports whether the node serves a frontend as a backend. The VIP may be nil.
func (v *VIP) IsDSRBackend(frontend Frontend) bool {
	return v != nil &&
		slices.ContainsFunc(v.DSRBackends, func(r DSRBackend) bool { return r.Frontend == frontend })
}

// WithVirtualServices returns a copy of the VIP with other virtual services.
func (v *VIP) WithVirtualServices(servers []VirtualService) *VIP {
	other := *v
	other.VirtualServices = servers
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

// Serving returns VIPs that have nothing but virtual services.
func Serving(servers ...VirtualService) (vips VIPs) {
	for _, server := range Sorted(servers, CompareVirtualServices) {
		if len(vips) == 0 || vips[len(vips)-1].Addr != server.Addr {
			vips = append(vips, &VIP{Addr: server.Addr})
		}
		last := vips[len(vips)-1]
		last.VirtualServices = append(last.VirtualServices, server)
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
		if len(now) > 0 {
			out = append(out, now...)
		} else {
			out = append(out, old...)
		}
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

// VirtualServices returns the virtual services of all VIPs.
func (l VIPs) VirtualServices() (servers []VirtualService) {
	for _, vip := range l {
		servers = append(servers, vip.VirtualServices...)
	}
	return servers
}

// DSRBackends returns the DSR backends of all VIPs.
func (l VIPs) DSRBackends() (receivers []DSRBackend) {
	for _, vip := range l {
		receivers = append(receivers, vip.DSRBackends...)
	}
	return receivers
}

// StaleFlows names the conntrack entries that changes have outdated.
type StaleFlows struct {
	Bound     []netip.Addr   // VIPs to which this node and its pods sent packets while another node held them
	Switched  []Frontend     // UDP ports that went to the service proxy or back
	Dead      []DeadBackend  // have unanswered connections
	Draining  []PortRange    // TCP ports with a DSR backend that has begun to drain
	Pods      []netip.Addr   // whose egress has changed
	Endpoints []UDPEndpoints // of UDP ports that are new, or have lost an endpoint
	Loop      bool           // the second pass of the policy loop

	// Redirected gets each established connection that is removed because of Bound. Optional.
	Redirected func(Connection)
}

// UDPEndpoints are the endpoints to which the DNAT of another program may still lead the flows of some ports.
type UDPEndpoints struct {
	Ports   PortRange
	Serving map[netip.AddrPort]bool
}

// AddPod adds a valid address to Pods, once.
func (s *StaleFlows) AddPod(pod netip.Addr) {
	if pod.IsValid() && !slices.Contains(s.Pods, pod) {
		s.Pods = append(s.Pods, pod)
	}
}
