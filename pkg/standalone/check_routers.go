package standalone

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// routeLookup returns the outgoing interface and the gateway of the route from one address to another. The gateway is
// the zero Addr if the two are directly connected. netif.Kernel.WayBack is the real implementation.
type routeLookup func(from, to netip.Addr) (link string, gateway netip.Addr, err error)

// CheckRouters returns a finding for each host that may hold the same VIPs as this host, but is behind a router. The
// hosts ignore election messages that have crossed a router.
func (c *Content) CheckRouters() []sysctl.Finding {
	kernel, err := netif.New(nil)
	if err != nil {
		// CheckHostListed reports a failure to read this host's addresses, so this function ignores such errors.
		return nil
	}
	defer kernel.Close()
	own, _ := kernel.Own()
	return c.findRouters(own, kernel.WayBack)
}

func (c *Content) findRouters(own []netip.Addr, route routeLookup) (findings []sysctl.Finding) {
	this := slices.IndexFunc(c.Hosts, func(host lbyaml.Host) bool { return IsHost(host, own) })
	if this < 0 {
		return nil
	}

	for i, peer := range c.Hosts {
		if i == this || !c.shareElection(c.Hosts[this], peer) {
			continue
		}
		if router := routerBetween(c.Hosts[this], peer, route); router.IsValid() {
			findings = append(findings, sysctl.Finding{
				What: "host " + peer.Addresses[0].String(), State: sysctl.NeedsYou, Why: "hosts must be on the same LAN, because they " +
					"ignore election messages that crossed a router",
				Detail: fmt.Sprintf("that host is behind router %s, so both hosts can hold a VIP at the same time", router),
				Remedy: "in the field \"hosts\", use addresses that are on the same LAN or VLAN. " +
					"If the hosts do not share one, announce the VIPs over BGP, or keep using keepalived",
			})
		}
	}
	return findings
}

func (c *Content) shareElection(a, b lbyaml.Host) bool {
	for _, order := range c.Order {
		if IsHost(a, order) && IsHost(b, order) {
			return true
		}
	}
	return false
}

// routerBetween returns a router on the path between two hosts. It returns an invalid address if any pair of their
// addresses is directly connected, because election messages are sent between all pairs.
func routerBetween(this, peer lbyaml.Host, route routeLookup) (router netip.Addr) {
	for _, from := range this.Addresses {
		for _, to := range peer.Addresses {
			if from.Is4() != to.Is4() {
				continue
			}
			_, gateway, err := route(from, to)
			if err != nil {
				continue
			}
			if !gateway.IsValid() || slices.Contains(peer.Addresses, gateway) {
				return netip.Addr{}
			}
			router = gateway
		}
	}
	return router
}
