package datapath

import (
	"context"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/model"
)

// Kernel holds the layers of the datapath, in the order in which a VIP comes up.
type Kernel struct {
	Sysctls   Sysctls
	Table     Table
	IPVS      IPVS
	Addresses Addresses
	Announcer Announcer
	// Tickles is optional, and sends the TCP segments that tell idle clients that their connection has moved or ended.
	// Only the speaker uses it, because the Datapath does not know when VIPs move.
	Tickles tickle.Kernel
	// Handover is optional, and lets an old holder finish its connections after a planned move.
	Handover handover.Kernel
	// Isolated is true if IPVS runs in a separate network namespace instead of the host's.
	Isolated bool
	// Standalone is true for fairlead-lb. The host then gets only the sysctls and rules that its VIPs need (see
	// model.Needs).
	Standalone bool
}

// Sysctls sets the node's network sysctls: see package sysctl.
type Sysctls interface {
	LimitTo(model.Needs)
	ForwardingChanges() ([]model.ForwardingChange, error)
	Apply() ([]string, error)
	KeepConnections(keep bool) error
	SuspendConnExpiry() (wasOn bool, err error)
	ShortTimeouts() []string
	StrictConntrack() bool
	ConfigureDSR() ([]string, error)
	ConfigureRelay() ([]string, error)
	ConfigureGateways(interfaces []string) ([]string, error)
	ConfigureDecap(tunnels, sctp bool) ([]string, error)
	ConfigureProxyARP(interfaces []string) ([]string, error)
	HasLooseARP(name string) bool
}

// Table is the node's nftables table: see package nftables.
type Table interface {
	Owned(context.Context) ([]netip.Addr, error)
	Marks() ([]model.Mark, error)
	Sync(context.Context, model.NodeState) (bool, error)
	Apply(ctx context.Context, from, to model.NodeState) error
	Check(context.Context, model.NodeState) error
	Delete(context.Context) error
	Intact() (bool, error)
	Verify(context.Context, model.NodeState) (bool, error)
	RecordTakeovers(from map[netip.Addr][]netip.Addr) error
	Flush(model.StaleFlows) error
	EgressPods() ([]netip.Addr, error)
	HostPorts(probes []model.Frontend) ([]model.Frontend, error)
	FirewallUsesConntrack() (bool, error)
	NATedFrontends(model.Shared) (map[netip.AddrPort]bool, error)
}

// IPVS manages the node's IPVS services: see package ipvs.
type IPVS interface {
	VirtualServices() ([]model.VirtualService, error)
	Frontends() ([]model.Frontend, error)
	Has(model.Frontend) (bool, error)
	VirtualService(model.Frontend) (model.VirtualService, bool, error)
	Connections(model.Frontend) (map[netip.AddrPort]int, error)
	OpenConnections(model.Frontend) (map[netip.AddrPort]int, error)
	BackendsAsAdded(model.Frontend) ([]model.Backend, error)
	Apply([]ipvs.Change) (int, error)
	ApplyAtOnce([]ipvs.Change) error
}

// Addresses manages the node's interfaces and VIPs: see package netif.
type Addresses interface {
	Host
	VIPs
	StillBound([]model.Binding) bool
	Route([]netip.Addr, time.Duration) (int, error)
	PodLinks() ([]string, error)
}

// Host manages the interfaces, addresses and routes of the host's network namespace, in both placements.
type Host interface {
	Interfaces() ([]netif.Interface, error)
	Own() ([]netip.Addr, error)
	LinkTo(netip.Addr) string
	PodLink(pod netip.Addr, last int) int
	Bind([]model.Binding, time.Duration) map[netip.Addr]error
	Unbind([]model.Binding) map[netip.Addr]error
	DSRAddresses() ([]netip.Addr, error)
	RoutedAddresses() ([]netip.Addr, error)
	ConfigureDSR([]model.DSRBackend) (int, error)
	ConfigureDecap(vips, endpoints []netip.Addr) (int, error)
	BringUpTunnel(name string) (int, error)
	ForwardGuards([]model.ForwardingChange) (guards []model.ForwardGuard, coversAll bool, err error)
	OwnTunnels() []string
	SharedTunnels() []string
	OtherTunnels() bool
	SyncRoutesToHolders([]model.Binding) (int, error)
	SyncNextHops([]model.NextHop) (int, error)
	SyncHandoverRoutes([]model.Keeping) (int, error)
	SyncGatewayRoutes(gateways []model.GatewayRoute, cluster []netip.Prefix) (int, error)
	ReleaseTunnels() (int, error)
	RemoveCiliumAids() (int, error)
	SetForms(model.AddressForms) (int, error)
	IsUnbound(netip.Addr) bool
	ListedVIP([]model.Binding) netip.Addr
	RemoveUnbound() (int, error)
	EnsurePolicyLoop(pods []netip.Addr) (model.PolicyLoop, int, error)
	AddLoopPlaceholder() (int, error)
}

// VIPs manages the addresses of the VIPs that the node holds. Package netif binds them to interfaces, and package
// isolated forwards them into the datapath's namespace.
type VIPs interface {
	Bound() ([]model.Binding, error)
	Bind([]model.Binding, time.Duration) map[netip.Addr]error
	Refresh([]model.Binding, time.Duration) error
	Unbind([]model.Binding) map[netip.Addr]error
}

// Announcer sends gratuitous ARP and unsolicited neighbour advertisements for VIPs, and listens for address
// conflicts: see package layer2.
type Announcer interface {
	Set([]model.Binding)
	Probe(context.Context, []model.Binding) (map[netip.Addr]model.AddressClaim, error)
	Search(context.Context, []model.Binding) (map[netip.Addr]model.AddressClaim, error)
	Defend(model.Binding)
	Repeat(model.Binding)
	Ask([]model.Binding)
	Run(context.Context)
}
