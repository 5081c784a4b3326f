// Package routing decides which BGP sessions a node has, and when the route of a VIP begins and ends. All nodes that may
// serve a VIP announce it, so no election is necessary. Package bgp speaks the protocol, and package plan ranks the nodes.
//
// A reconcile calls Plan before it changes the kernel, and FillBlocked and Announce afterwards. So a route comes after the
// kernel serves its VIP. The package never binds a VIP.
package routing

import (
	"context"
	"iter"
	"net/netip"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Config configures an Announcer.
type Config struct {
	Node    string
	Wording reason.Wording
	// Rows yields the VIPs that are announced by BGP, or were a moment ago.
	Rows iter.Seq[Row]
	// Without Peers and Router no VIP is announced by BGP. Without a Network the node has no default gateways either.
	Peers    BGPPeers
	Router   Router
	Network  Network
	Recorder Recorder
	// Announced is called after each announcement, for the metrics.
	Announced func(routes int, sessions []model.BGPSession)
}

// Recorder makes events, as record.EventRecorder of client-go does.
type Recorder interface {
	Event(object runtime.Object, kind, reason, message string)
}

// BGPPeers describes the routers. kube.BGPPeers reads them from the API server, and standalone.Cluster
// from a file.
type BGPPeers interface {
	// Run watches until the context ends.
	Run(ctx context.Context) error
	// List returns the BGPPeers, sorted by name. While nothing changes, List returns the same slice.
	List() []*v1alpha1.BGPPeer
	// Password returns the password for the sessions of a BGPPeer, or "".
	Password(peer string) string
	WriteStatus(ctx context.Context, peer *v1alpha1.BGPPeer, status v1alpha1.BGPPeerStatus) error
}

// Router announces VIPs to routers: see bgp.Speaker.
type Router interface {
	Set(bgp.Node, []bgp.Peer, []bgp.Route) error
	Sessions() []bgp.Session
	Withheld() map[netip.Addr]error
	ShortenRestartTime(context.Context) error
}

// Network is what routes need of the node's kernel: see netif.Kernel.
type Network interface {
	DefaultGateways() ([]model.Gateway, error)
	AddressesOf(name string) ([]netip.Addr, error)
	Discard(networks []netip.Prefix, interfaces []string) error
	HasNeighbour(link string, addr netip.Addr) (bool, error)
	LacksRoute(link string, router, from, vip netip.Addr) (bool, error)
}
