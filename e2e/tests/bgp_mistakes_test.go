package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// wantNoHostHas fails if one of some hosts has one of some addresses.
func wantNoHostHas(t *testing.T, s *scenario.Scenario, hosts []string, addresses ...netip.Addr) {
	t.Helper()
	for _, host := range hosts {
		out, err := s.Output(t.Context(), host, "ip", "-o", "address")
		must(t, err)
		for _, addr := range addresses {
			if strings.Contains(out, " "+addr.String()+"/") {
				t.Errorf("%s has the address %s:\n%s", host, addr, out)
			}
		}
	}
}

// TestMistakesBesideBGPCostNoOtherService has a node with IPv6 switched off for new devices, further
// BGPPeers for both addresses of the router, and a pool with the addresses of the router, the gateway and
// a machine.
func TestMistakesBesideBGPCostNoOtherService(t *testing.T) {
	s, ctx := connect(t)
	nodes := []string{"n1", "n2", "n3"}
	switchOff := func(ctx context.Context, value string) {
		_, err := s.Output(ctx, "n2", "sysctl", "-w", "net.ipv6.conf.default.disable_ipv6="+value)
		must(t, err)
	}
	switchOff(ctx, "1")
	t.Cleanup(func() { switchOff(context.Background(), "0") })
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	good := webService(t, s, "good", "n1")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, good[0]))
	must(t, router.WaitForHops(withTimeout(ctx, t), 2, good[1]))
	waitForWhy(t, good[1].String(), "that n2 has no route", func(a explain.Answer) bool {
		return !slices.ContainsFunc(a.Announced, func(by explain.Announcer) bool { return by.Node == "n2" }) &&
			listsExcludedNode(slices.Concat(a.Unrouted, a.Withheld), "n2")
	})

	routerAddress, gateway := s.HostAddress(t, "router", true), netip.MustParseAddr("10.87.255.254")
	s.CreateBGPPeer(t, "core", func(spec *v1alpha1.BGPPeerSpec) {
		spec.LocalASN, spec.Addresses = 64521, []v1alpha1.RouterAddress{v1alpha1.RouterAddress(routerAddress.String())}
	})
	waitForSessions(t, s, "core", "0/3", "fabric")
	s.CreateBGPPeer(t, "twin", func(spec *v1alpha1.BGPPeerSpec) { spec.Addresses = []v1alpha1.RouterAddress{"10.88.0.1"} })
	waitForSessions(t, s, "twin", "0/3", "address of router")

	machine := []netip.Addr{netip.MustParseAddr("10.87.255.253"), netip.MustParseAddr("fd87::255:253")}
	for _, addr := range machine {
		addForeignAddress(t, s, addr)
		t.Cleanup(func() { removeForeignAddress(t, s, addr) })
	}
	mac, err := s.Output(ctx, foreignHost, "cat", "/sys/class/net/eth0/address")
	must(t, err)
	s.NamedPool(t, "oops", func(pool *v1alpha1.VIPPool) {
		pool.Spec.Announce, pool.Spec.AutoAssign = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, new(false)
	}, routerAddress.String(), gateway.String(), machine[0].String(), machine[1].String(), "fd87::ffff")
	given := webServiceWith(t, s, "oops", func(service *corev1.Service) {
		service.Annotations = map[string]string{"fairlead.dev/pool": "oops"}
	}, "n1")
	if fmt.Sprint(given) != fmt.Sprint(machine) {
		t.Fatalf("the Service has %v, want the only addresses of no router, %v", given, machine)
	}
	for _, addr := range machine {
		if vip := waitForConflict(t, s, addr, mac); vip.Status.Node != "" {
			t.Errorf("the status of %s names node %s", addr, vip.Status.Node)
		}
	}
	wantNoHostHas(t, s, nodes, machine...)
	waitForSessions(t, s, "fabric", "3/3", "")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, good[0]))
	s.WaitForAnswer(t, "far", good[0], 80)
}

// mistakesFile has VIPs with the addresses of the router, the gateway, a machine and the network. Only
// the last VIP is right.
const mistakesFile = `hosts: [10.87.0.1, 10.87.0.2]
bgp:
- {localASN: 64512, addresses: [10.87.254.1]}
- {localASN: 64521, addresses: [10.87.254.1]}
vips:
- {address: 10.87.254.1, announce: [BGP]}
- {address: 10.87.255.254, announce: [LAN, BGP]}
- {address: 10.87.1.1, announce: [BGP]}
- {address: 10.87.255.255}
- {address: 10.87.120.20, announce: [LAN, BGP]}
`

func TestHostsTakeNoAddressOfOthers(t *testing.T) {
	s, ctx := connect(t)
	router := s.StartRouterForTest(t, "router", routerOfHosts)
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/mistakes.yaml", mistakesFile)
	}
	good := netip.MustParseAddr("10.87.120.20")
	must(t, router.WaitForHops(withTimeout(ctx, t), 2, good))
	for address, cause := range map[string]string{
		"10.87.254.1": "bgp[0]", "10.87.255.254": "gateway", "10.87.1.1": v1alpha1.VIPReasonConflict, "10.87.255.255": "broadcast",
	} {
		for _, host := range hosts {
			waitForBalancedVIP(t, s, host, address, "no holder because of "+cause, func(vip standalone.VIPStatus) bool {
				return vip.Holder == "" && (vip.Code == cause || strings.Contains(vip.Why, cause))
			})
		}
		wantNoHostHas(t, s, hosts, netip.MustParseAddr(address))
	}
}
