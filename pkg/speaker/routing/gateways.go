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
	// gatewaysEvery is how often the speaker reads the default gateways. It reads all routes for that,
	// so a host with very many routes pauses for gatewaysPause times as long as a reading takes.
	gatewaysEvery = 10 * time.Second
	gatewaysPause = 100
	// publishedGateways limits the gateways in a heartbeat.
	publishedGateways = 16
)

// gateways follows the node's default gateways.
type gateways struct {
	read func() ([]model.Gateway, error) // nil: there are none

	mu    sync.Mutex
	known bool
	all   []model.Gateway
	err   error // of the last reading, if none has worked yet
}

// list returns the gateways of both families, sorted. Only the first call asks the kernel.
func (g *gateways) list() ([]model.Gateway, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.known && g.read != nil {
		g.all, g.err = g.read()
		g.known = true
	}
	return g.all, g.err
}

// routers returns the gateways for IPv4, or those for IPv6 if there are none. A backup is no router.
func (g *gateways) routers() ([]netip.Addr, error) {
	all, err := g.list()
	ipv4 := slices.ContainsFunc(all, func(g model.Gateway) bool { return !g.Backup && !g.ForIPv6 })
	return model.GatewayAddrs(slices.DeleteFunc(slices.Clone(all),
		func(g model.Gateway) bool { return g.Backup || g.ForIPv6 == ipv4 })), err
}

// published returns the gateways that a pool could contain.
func (g *gateways) published() []netip.Addr {
	gateways, _ := g.list() // a BGPPeer that needs the gateways reports the error
	all := slices.DeleteFunc(model.GatewayAddrs(gateways), netip.Addr.IsLinkLocalUnicast)
	return all[:min(len(all), publishedGateways)]
}

// run reads the gateways until the context ends, and calls notify after a change.
func (g *gateways) run(ctx context.Context, notify func()) {
	for pause := gatewaysEvery; g.read != nil; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		started := time.Now()
		all, err := g.read()
		pause = max(gatewaysEvery, gatewaysPause*time.Since(started))
		g.mu.Lock()
		if err == nil && (g.err != nil || !slices.Equal(g.all, all)) {
			g.all, g.err = all, nil
			notify()
		}
		g.mu.Unlock()
	}
}

// Gateways returns the node's default gateways for its heartbeat.
func (r *Announcer) Gateways() []netip.Addr { return r.gateways.published() }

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
		return !hasGateway && !slices.Contains(r.links, item.Name)
	})
}
