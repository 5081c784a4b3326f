package routing

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// gatewayReadEvery is how often the speaker reads the default gateways. It reads all routes for that,
	// so a host with very many routes pauses for gatewayReadPauseFactor times as long as a reading takes.
	gatewayReadEvery       = 10 * time.Second
	gatewayReadPauseFactor = 100
	// maxPublishedGateways limits the gateways in a heartbeat.
	maxPublishedGateways = 16
)

// gatewayCache follows the node's default gateways.
type gatewayCache struct {
	read func() ([]model.Gateway, error) // nil: there are none

	mu     sync.Mutex
	loaded bool
	all    []model.Gateway
	err    error // of the last reading, if none has worked yet
}

// list returns the gateways of both families, sorted. Only the first call asks the kernel.
func (g *gatewayCache) list() ([]model.Gateway, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.loaded && g.read != nil {
		g.all, g.err = g.read()
		g.loaded = true
	}
	return g.all, g.err
}

// defaultRouters returns the gateways for IPv4, or those for IPv6 if there are none. A backup is no router.
func (g *gatewayCache) defaultRouters() ([]netip.Addr, error) {
	all, err := g.list()
	ipv4 := slices.ContainsFunc(all, func(g model.Gateway) bool { return !g.Backup && !g.ForIPv6 })
	return model.GatewayAddrs(slices.DeleteFunc(slices.Clone(all),
		func(g model.Gateway) bool { return g.Backup || g.ForIPv6 == ipv4 })), err
}

// forHeartbeat returns the gateways that a pool could contain.
func (g *gatewayCache) forHeartbeat() []netip.Addr {
	gateways, _ := g.list() // a BGPPeer that needs the gateways reports the error
	all := slices.DeleteFunc(model.GatewayAddrs(gateways), netip.Addr.IsLinkLocalUnicast)
	return all[:min(len(all), maxPublishedGateways)]
}

// run reads the gateways until the context ends, and calls notify after a change.
func (g *gatewayCache) run(ctx context.Context, notify func()) {
	for pause := gatewayReadEvery; g.read != nil; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		started := time.Now()
		all, err := g.read()
		pause = max(gatewayReadEvery, gatewayReadPauseFactor*time.Since(started))
		g.mu.Lock()
		if err == nil && (g.err != nil || !slices.Equal(g.all, all)) {
			g.all, g.err = all, nil
			notify()
		}
		g.mu.Unlock()
	}
}

// Gateways returns the node's default gateways for its heartbeat.
func (r *Announcer) Gateways() []netip.Addr { return r.gateways.forHeartbeat() }

// RouterNetworks returns addresses in the networks where the node meets its routers, sorted.
func (r *Announcer) RouterNetworks() []netip.Addr {
	gateways, _ := r.gateways.list() // a BGPPeer that needs the gateways reports the error
	routers := model.GatewayAddrs(gateways)
	for _, session := range r.Sessions() {
		routers = append(routers, session.Router, session.Local)
	}
	slices.SortFunc(routers, netip.Addr.Compare)
	return slices.Compact(routers)
}

// Uplinks returns the interfaces with a default gateway or a BGP router.
func (r *Announcer) Uplinks(interfaces []model.Interface) []model.Interface {
	gateways, _ := r.gateways.list() // a BGPPeer that needs the gateways reports the error
	return slices.DeleteFunc(slices.Clone(interfaces), func(item model.Interface) bool {
		hasGateway := slices.ContainsFunc(gateways, func(g model.Gateway) bool { return g.Interface == item.Name })
		return !hasGateway && !slices.Contains(r.ingressLinks, item.Name)
	})
}
