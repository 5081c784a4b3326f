package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// hostsFile lets all hosts announce a VIP to the lab's router. Each %s is for an address of a server.
const hostsFile = `hosts: [10.87.0.1, 10.87.0.2]
bgp: [{localASN: 64512, addresses: [%s]}]
vips:
- address: 198.51.100.100
  announce: [BGP]
  frontends: [{port: 80, backends: {addresses: [%s], port: 8080}}]
`

// routerOfHosts is the configuration of the router.
const routerOfHosts = `route-map nothing deny 10
exit
router bgp 64513
 no bgp ebgp-requires-policy
 neighbor 10.87.0.1 remote-as 64512
 neighbor 10.87.0.2 remote-as 64512
 address-family ipv4 unicast
  neighbor 10.87.0.1 route-map nothing out
  neighbor 10.87.0.2 route-map nothing out
  maximum-paths 2
 exit-address-family
exit
`

// TestAllHostsAnnounceAVIP without a cluster, until one of them ends.
func TestAllHostsAnnounceAVIP(t *testing.T) {
	s, ctx := connect(t)
	must(t, s.AddWebPods(ctx, "hosts", "n3"))
	t.Cleanup(func() { must(t, s.DeletePod(context.Background(), "hosts-1")) })
	pods, err := s.Pods(ctx)
	must(t, err)
	server := ""
	for _, pod := range pods {
		for _, addr := range pod.Addresses {
			if pod.Name == "hosts-1" && addr.Is4() {
				server = addr.String()
			}
		}
	}
	router := s.StartRouterForTest(t, "router", routerOfHosts)
	text := fmt.Sprintf(hostsFile, s.HostAddress(t, "router", true), server)
	balancer := s.StartBalancerForTest(t, "n1", "/run/routed.yaml", text)
	s.StartBalancerForTest(t, "n2", "/run/routed.yaml", text)
	vip := netip.MustParseAddr("198.51.100.100")
	must(t, router.WaitForHops(withTimeout(ctx, t), 2, vip))
	s.WaitForAnswer(t, "far", vip, 80)
	waitForBalancedVIP(t, s, "n1", vip.String(), "a route to the router", func(vip standalone.VIPStatus) bool {
		return !vip.Unrouted && scenario.ContainsAddress(vip.Why, s.HostAddress(t, "router", true))
	})
	must(t, balancer.Terminate(withTimeout(ctx, t), syscall.SIGTERM))
	// A router that expects the host to restart keeps the route for RestartTime.
	soon, cancel := context.WithTimeout(ctx, bgp.RestartTime/2)
	defer cancel()
	must(t, router.WaitForHops(soon, 1, vip))
	s.WaitForAnswer(t, "far", vip, 80)
}

// settingsFile has the settings of pools and BGPPeers. %s is for the address of a server.
const settingsFile = `hosts: [10.87.0.1]
bgp:
- {name: near, localASN: 64512, addresses: ["fe80::254%%eth0"], gracefulRestart: false}
- {name: other, localASN: 64512, addresses: [10.87.1.1], sourceAddress: 10.87.9.1}
vips:
- address: 198.51.100.100
  announce: [BGP]
  bgpPeers: [near]
  aggregate: {ipv4Length: 28}
  withdrawWithoutBackends: true
  frontends: [{port: 80, backends: {addresses: [%s], port: 8080}, healthCheck: {intervalSeconds: 1, fall: 1, rise: 1}}]
- {address: 198.51.100.200, announce: [BGP], bgpPeers: [other]}
`

// routerOfSettings takes all routes from a neighbour. The second %s is for more lines.
const routerOfSettings = `route-map nothing deny 10
exit
router bgp 64513
 no bgp ebgp-requires-policy
 neighbor host peer-group
 neighbor host remote-as 64512
 neighbor %s peer-group host
 %s
 address-family ipv4 unicast
  neighbor host route-map nothing out
 exit-address-family
exit
`

// TestAHostHasTheSettingsOfPoolsAndBGPPeers uses all of them in one file.
func TestAHostHasTheSettingsOfPoolsAndBGPPeers(t *testing.T) {
	s, ctx := connect(t)
	ctx = withTimeout(ctx, t)
	runWithCleanup(t, s, "ip addr add fe80::$1/64 dev eth0 nodad", "ip addr delete fe80::$1/64 dev eth0", "router")
	runWithCleanup(t, s, "ip addr add 10.87.9.$1/32 dev eth0", "ip addr delete 10.87.9.$1/32 dev eth0", "n1")
	local, err := s.Output(ctx, "n1", "sh", "-c", "ip -6 addr show dev eth0 scope link | grep -o 'fe80[^/]*'")
	must(t, err)
	near := s.StartRouterForTest(t, "router", fmt.Sprintf(routerOfSettings, local, "neighbor "+local+" interface eth0"))
	other := s.StartRouterForTest(t, "client", fmt.Sprintf(routerOfSettings, "10.87.9.1", "!"))
	server := s.Serve(t, "n3", "http:8080")
	s.StartBalancerForTest(t, "n1", "/run/settings.yaml", fmt.Sprintf(settingsFile, s.HostAddress(t, "n3", true)))
	wantRoutes := func(router *scenario.Router, want string) {
		t.Helper()
		must(t, scenario.Until(ctx, func() error {
			out, err := s.Output(ctx, router.Host, "sh", "-c", "ip route show proto bgp | cut -d' ' -f1")
			if err == nil && out != want {
				err = fmt.Errorf("%s has the routes %q, want %q", router.Host, out, want)
			}
			return err
		}))
	}
	wantRoutes(near, "198.51.100.96/28\n198.51.100.100")
	wantRoutes(other, "198.51.100.200")
	s.WaitForAnswer(t, "far", netip.MustParseAddr("198.51.100.100"), 80)
	for router, want := range map[*scenario.Router]bool{near: false, other: true} {
		out, err := router.Show(ctx, "show bgp neighbors")
		if err != nil || strings.Contains(out, "Remote Restart timer is 30 seconds") != want {
			t.Errorf("want graceful restart %t on %s: %v\n%s", want, router.Host, err, out)
		}
	}
	server.Stop()
	wantRoutes(near, "")
	s.Serve(t, "n3", "http:8080")
	wantRoutes(near, "198.51.100.96/28\n198.51.100.100")
}
