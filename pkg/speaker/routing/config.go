// Package routing decides which BGP sessions a node has, and when it announces and withdraws the route of each VIP. All
// nodes that can serve a VIP announce it, so no election is necessary. Package bgp implements the protocol, and package
// plan ranks the nodes.
//
// A reconcile calls Plan before it changes the kernel, and FillBlocked and Announce afterwards. So a route is announced
// only after the kernel serves its VIP. This package never binds a VIP itself.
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
	// Rows yields the VIPs that use BGP, including those whose routes were just withdrawn.
	Rows iter.Seq[Row]
	// Peers and Router are nil if BGP is not available. If Network is nil too, the node reports no default gateways.
	Peers    BGPPeers
	Router   Router
	Network  Network
	Recorder Recorder
	// Announced is called after each announcement, for the metrics.
	Announced func(routes int, sessions []model.BGPSession)
}

// Recorder records Kubernetes events, like client-go's record.EventRecorder.
type Recorder interface {
	Event(object runtime.Object, kind, reason, message string)
}

// BGPPeers is the source of BGPPeer objects. kube.BGPPeers reads them from the API server, and standalone.Cluster from
// a file.
type BGPPeers interface {
	// Run keeps the list up to date until the context is canceled.
	Run(ctx context.Context) error
	// List returns the BGPPeers, sorted by name. While nothing changes, List returns the same slice.
	List() []*v1alpha1.BGPPeer
	// Password returns the password for the sessions of a BGPPeer, or "".
	Password(peer string) string
	WriteStatus(ctx context.Context, peer *v1alpha1.BGPPeer, status v1alpha1.BGPPeerStatus) error
}

// Router is the BGP implementation that announces routes to the routers. bgp.Speaker implements it.
type Router interface {
	Set(bgp.Node, []bgp.Peer, []bgp.Route) error
	Sessions() []bgp.Session
	Withheld() map[netip.Addr]error
	ShortenRestartTime(context.Context) error
}

// Network provides the kernel operations that this package needs. netif.Kernel implements it.
type Network interface {
	DefaultGateways() ([]model.Gateway, error)
	AddressesOf(name string) ([]netip.Addr, error)
	Discard(networks []netip.Prefix, interfaces []string) error
	HasNeighbour(link string, addr netip.Addr) (bool, error)
	LacksRoute(link string, router, from, vip netip.Addr) (bool, error)
}
