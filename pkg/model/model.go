// Package model defines the values that the pure packages pass to the packages that program the
// kernel: frontends, backends, virtual services, and the desired state of a node. All values are plain data
// based on net/netip. Types without lists can be compared with ==.
package model

import (
	"cmp"
	"net/netip"
	"slices"
)

// Protocol is the name of a transport protocol in the notation of Kubernetes.
type Protocol string

// The transport protocols of frontends.
const (
	TCP  Protocol = "TCP"
	UDP  Protocol = "UDP"
	SCTP Protocol = "SCTP"
)

// Frontend is a VIP with a protocol and a port. It identifies one IPVS service.
type Frontend struct {
	Addr  netip.Addr
	Port  uint16
	Proto Protocol
	// Mark is set if IPVS finds the service by the mark of a packet: see Outside.
	Mark Mark
}

// Compare orders frontends by address, port, protocol and mark.
func (f Frontend) Compare(other Frontend) int {
	return cmp.Or(f.Addr.Compare(other.Addr), cmp.Compare(f.Port, other.Port),
		cmp.Compare(f.Proto, other.Proto), cmp.Compare(f.Mark, other.Mark))
}

// Forwarding is the way in which packets reach a backend.
type Forwarding uint8

// The forwarding methods (ipvsadm(8): masquerading, gatewaying, ipip).
const (
	// Masquerade rewrites the destination address and port. Replies return through this node.
	Masquerade Forwarding = iota
	// Direct sends the unchanged packet to the backend's link address. The backend must be on a
	// link of the node, must have the VIP, and replies directly to the client.
	Direct
	// Tunnel sends the packet unchanged inside an IPIP packet. The backend must have the VIP, and
	// replies directly to the client.
	Tunnel
)

func (f Forwarding) String() string {
	switch f {
	case Direct:
		return "direct"
	case Tunnel:
		return "tunnel"
	default:
		return "masquerade"
	}
}

// Backend is a real server of a frontend (an IPVS destination). A backend with weight 0 keeps its
// connections but gets no new connections.
type Backend struct {
	Addr       netip.AddrPort
	Weight     uint16
	Forwarding Forwarding
	// MaxConnections is the IPVS upper threshold. A backend with MaxConnections connections gets
	// no new connections until a quarter have ended. 0 means no limit.
	MaxConnections uint32
}

// Compare orders backends by address and port. Every node must add backends in the same order,
// because the mh scheduler depends on the order.
func (b Backend) Compare(other Backend) int { return b.Addr.Compare(other.Addr) }

// Scheduler is an IPVS scheduler with its flags (linux/ip_vs.h).
type Scheduler struct {
	Name  string
	Flags uint32
}

// Flags of the schedulers sh and mh: IP_VS_SVC_F_SCHED_MH_FALLBACK and IP_VS_SVC_F_SCHED_MH_PORT.
const (
	FlagFallback uint32 = 0x08
	FlagPort     uint32 = 0x10
)

// Maglev maps a client address to the same backend on every node, regardless of the client's port.
var Maglev = Scheduler{Name: "mh", Flags: FlagFallback}

// MaglevByPort is the default scheduler. Every node maps a client's address and port to the same
// backend. If the backend has weight 0, the scheduler chooses another backend.
var MaglevByPort = Scheduler{Name: "mh", Flags: FlagFallback | FlagPort}

// SourceHash maps a client address to a backend. If the backend has weight 0, the flag selects
// another backend. Without the flag the kernel would refuse the connection. The port is not used,
// because sh with the port would only be a worse mh.
var SourceHash = Scheduler{Name: "sh", Flags: FlagFallback}

// Sizes of the tables that schedulers make of the backends: the defaults of CONFIG_IP_VS_MH_TAB_INDEX
// (a prime number), CONFIG_IP_VS_SH_TAB_BITS and CONFIG_IP_VS_DH_TAB_BITS.
const (
	maglevSlots = 4093
	hashSlots   = 256
)

// Slots returns the size of the scheduler's table, or 0 for a scheduler without a table. A backend
// takes as many slots as its weight. Backends for which no slot is left get no connections. With
// more backends than slots mh does not even update the table (ip_vs_mh_reassign), so new
// connections go to former backends only.
func (s Scheduler) Slots() int {
	switch s.Name {
	case "mh":
		return maglevSlots
	case "sh", "dh":
		return hashSlots
	}
	return 0
}

// VirtualService is a frontend with its scheduler and backends: an IPVS service with its destinations.
type VirtualService struct {
	Frontend
	Scheduling
	Backends []Backend // ordered by Backend.Compare, with unique addresses and ports
}

// Scheduling has all settings of a virtual service, so that they are copied and compared as one value.
type Scheduling struct {
	Scheduler Scheduler
	// Persistence is how many seconds a client address keeps the same backend after the last
	// connection. With 0 every connection is scheduled separately.
	Persistence uint32
}

// CompareVirtualServices orders virtual services by frontend.
func CompareVirtualServices(a, b VirtualService) int { return a.Compare(b.Frontend) }

// Equal reports whether both virtual services have the same settings and the same backends.
func (s VirtualService) Equal(other VirtualService) bool {
	if s.Frontend != other.Frontend || s.Scheduling != other.Scheduling {
		return false
	}
	return Same(s.Backends, other.Backends) || slices.Equal(s.Backends, other.Backends)
}

// TakesConnections reports whether any backend gets new connections.
func (s VirtualService) TakesConnections() bool {
	return slices.ContainsFunc(s.Backends, func(b Backend) bool { return b.Weight > 0 })
}

// Binding is a VIP on an interface of the node.
type Binding struct {
	Addr      netip.Addr
	Interface string
}

// Compare orders bindings by address and interface.
func (b Binding) Compare(other Binding) int {
	return cmp.Or(b.Addr.Compare(other.Addr), cmp.Compare(b.Interface, other.Interface))
}

// SourceRanges are the only networks that may connect to a frontend. Many frontends may share a
// list of networks.
type SourceRanges struct {
	Frontend Frontend
	Networks Networks
}

// SNATSource determines the source address that a backend sees.
type SNATSource uint8

// The sources.
const (
	// FromNode uses an address of the forwarding node. Every backend can reply to the node.
	FromNode SNATSource = iota
	// FromVIP uses the VIP. Replies go to the current holder, so connections survive a change of
	// holder.
	FromVIP
	// FromClient keeps the client's address. The backend's replies must return through this node.
	FromClient
)

// SNAT sets the source address for packets from a VIP to a backend, except for FromNode.
type SNAT struct {
	VIP     netip.Addr
	Proto   Protocol
	Backend netip.AddrPort
	Source  SNATSource
}

// Compare orders SNAT entries by VIP, backend, protocol and source.
func (t SNAT) Compare(other SNAT) int {
	return cmp.Or(t.VIP.Compare(other.VIP), t.Backend.Compare(other.Backend),
		cmp.Compare(t.Proto, other.Proto),
		cmp.Compare(t.Source, other.Source))
}

// DSRBackend is a frontend that the node serves as a backend with direct server return (DSR). The node receives packets for the VIP
// without being the holder.
type DSRBackend struct {
	Frontend
	// TunnelEndpoint is the node's address for tunnelled packets. TunnelEndpoint is invalid if packets arrive
	// without a tunnel.
	TunnelEndpoint netip.Addr
}

// PodTunnel is a pod of another node, with the address of that node for packets in tunnels. An
// unspecified address in the place of the pod stands for this node.
type PodTunnel struct{ Pod, Endpoint netip.Addr }

// Compare orders tunnels by pod.
func (c PodTunnel) Compare(other PodTunnel) int {
	return cmp.Or(c.Pod.Compare(other.Pod), c.Endpoint.Compare(other.Endpoint))
}

// Interface is a network interface that can carry VIPs, with its directly connected networks.
type Interface struct {
	Name     string
	Prefixes []netip.Prefix
	// MAC has the form 02:00:00:00:00:01, or is empty if the interface has no MAC address.
	MAC string
	// NoCarrier says that the interface has lost its carrier. Only a node's own plan knows such interfaces.
	NoCarrier bool `json:"-"`
}
