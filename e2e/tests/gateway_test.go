package tests

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// selectPodsOf lets a Service select the pods of another one.
func selectPodsOf(app string) func(*corev1.Service) {
	return func(service *corev1.Service) { service.Spec.Selector = map[string]string{"app": app} }
}

// wantNoGatewayState fails unless the nodes have no rule, route or chain for gateways.
func wantNoGatewayState(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	const show = `for f in -4 -6; do ip $f rule; ip $f route show table all; done | grep -E '^32[0-5][0-9][0-9]:|table 75[0-9][0-9]'
nft list ruleset | grep -E 'chain (gateway|egress)-'; true`
	ctx := withTimeout(t.Context(), t)
	for _, node := range everyNode {
		must(t, scenario.Until(ctx, func() error {
			if left, err := s.Output(ctx, node, "sh", "-c", show); err != nil || left != "" {
				return errors.Join(err, fmt.Errorf("node %s has %s", node, left))
			}
			return nil
		}))
	}
}

func TestGatewayOfThePoolGetsTheAnswers(t *testing.T) {
	s, ctx := connect(t)
	buildDMZ(t, s)
	dmzPool(t, s)
	addresses := serviceWithPods(t, s, "dmz", everyNode, nil)
	moveTogether(t, s, "n1", addresses...)
	waitForAllAnswers(t, s, "router", addresses...)
	for _, addr := range addresses {
		if replies, _ := sendHTTPRequests(ctx, s, "far", 2, scenario.URL(addr, 80)); len(replies) > 0 {
			t.Fatalf("%s answers far without a gateway, so the test would prove nothing", addr)
		}
	}
	waitForTest(t, "dmz --no-connect", anyVerdict,
		testStep{"gateway", connectivity.Warning, reason.AsymmetricRoute.Code, []string{"dmz", "eth0", "spec.gateways"}})
	must(t, s.ChangePool(ctx, "dmz", throughDMZ))
	waitForTest(t, "dmz --no-connect", passes, okStep("gateway", "10.89.0.254", "dmz"), okStep("gateway", "fd89::254", "dmz"))
	transparent := scenario.Service("transparent", selectPodsOf("dmz"), annotate(viprequest.AnnotationForwarding, "Transparent"))
	all := slices.Concat(addresses, exposePods(t, s, transparent, len(addresses), 0))
	if hasKubeProxy(t, s) {
		temporaryService(t, s, "proxied", func(service *corev1.Service) {
			selectPodsOf("dmz")(service)
			annotate(viprequest.AnnotationForwarding, "ServiceProxy")(service)
		})
		proxied, err := s.AddressesIn(ctx, corev1.LoadBalancerIPModeVIP, "proxied", len(addresses))
		must(t, err)
		all = append(all, proxied...)
	}
	for _, holder := range []string{"n3", "n1"} {
		moveTogether(t, s, holder, all...)
		for _, client := range []string{"far", "router", "dmz-2", "n2", "dmz-3", "n3"} {
			waitForAllAnswers(t, s, client, all...)
		}
	}
	for _, addr := range all[len(addresses) : 2*len(addresses)] {
		waitUntilClientSeen(t, s, "far", addr, len(everyNode))
	}

	t.Run("a node that does not reach the gateway", func(t *testing.T) {
		cutDMZ(t, s, "n1")
		for _, addr := range all {
			_, err := s.Holder(withTimeout(t.Context(), t), addr, "n1")
			must(t, err)
		}
		waitForAllAnswers(t, s, "far", all...)
		waitForWhy(t, addresses[0].String(), "that n1 does not reach the gateway", func(a explain.Answer) bool {
			return listsExcludedNode(a.Excluded, "n1", "10.89.0.254")
		})
	})
	t.Run("a drain and a loss of power", func(t *testing.T) {
		soakOnly(t, "it takes a minute")
		moveTogether(t, s, "n2", addresses...)
		must(t, s.SetMaintenance(t.Context(), "n2", true))
		holder, err := s.Holder(withTimeout(t.Context(), t), addresses[0], "n2")
		must(t, errors.Join(err, s.SetMaintenance(t.Context(), "n2", false)))
		waitForAllAnswers(t, s, "far", addresses...)
		whilePoweredOff(t, s, holder, func() { waitForAllAnswers(t, s, "far", all[:2*len(addresses)]...) })
		waitForAllAnswers(t, s, "far", all...)
	})
	must(t, s.ChangePool(t.Context(), "dmz", func(spec *v1alpha1.VIPPoolSpec) { spec.Gateways = nil }))
	wantNoGatewayState(t, s)
}

// Nodes answer themselves with Direct and Tunnel, and the relay does with the PROXY protocol.
func TestGatewayGetsTheAnswersOfSocketsOnNodes(t *testing.T) {
	soakOnly(t, "it takes a minute")
	s, _ := connect(t)
	buildDMZ(t, s)
	dmzPool(t, s, throughDMZ, func(spec *v1alpha1.VIPPoolSpec) { spec.ServiceBackends = []v1alpha1.BackendKind{"Nodes", "Pods"} })
	for _, node := range everyNode {
		s.Serve(t, node, "http:80")
	}
	for _, forwarding := range []string{"Direct", "Tunnel", "Masquerade"} {
		t.Run(forwarding, func(t *testing.T) {
			addresses := serviceWithPods(t, s, strings.ToLower(forwarding), nil, nil,
				annotate(viprequest.AnnotationBackend, "Nodes"), annotate(viprequest.AnnotationForwarding, forwarding))
			waitForAllAnswers(t, s, "far", addresses...)
			for _, addr := range addresses {
				if forwarding != "Masquerade" {
					waitUntilClientSeen(t, s, "far", addr, len(everyNode))
				}
			}
		})
	}
	t.Run("relay", func(t *testing.T) {
		s.AddRelays(t)
		addresses := serviceWithPods(t, s, "relayed", []string{"n2"}, []string{"tcp:9000"}, annotate(viprequest.AnnotationProxyProtocol, "v1"),
			func(service *corev1.Service) { service.Spec.Ports = []corev1.ServicePort{{Port: 9000}} })
		for _, addr := range addresses {
			waitForServer(t, s, "far", "tcp", netip.AddrPortFrom(addr, 9000))
		}
	})
}

// The BGP router is not the nodes' default gateway, and that one has no way to the clients.
func TestGatewayOfAPoolByBGP(t *testing.T) {
	soakOnly(t, "it takes half a minute")
	s, ctx := connect(t)
	const routes = "ip route %[1]s 10.88.0.0/24 via 10.87.254.1; ip route %[1]s fd88::/64 via fd87::fe:1"
	runWithCleanup(t, s, fmt.Sprintf(routes, "delete"), fmt.Sprintf(routes, "replace"), everyNode...)
	runShellWithCleanup(t, s, "fabric", `nft 'table inet far { chain forward { type filter hook forward priority 0
		ip daddr 10.88.0.0/24 drop; ip6 daddr fd88::/64 drop; }; }'`, "nft delete table inet far")
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	addresses := serviceWithPods(t, s, "routed", everyNode, nil)
	must(t, router.WaitForHops(withTimeout(t.Context(), t), len(everyNode), addresses...))
	for _, addr := range addresses {
		if replies, _ := sendHTTPRequests(ctx, s, "far", 4, scenario.URL(addr, 80)); len(replies) > 0 {
			t.Fatalf("%s answers far without a gateway, so the test would prove nothing", addr)
		}
	}
	must(t, s.ChangePool(ctx, "edge", func(spec *v1alpha1.VIPPoolSpec) {
		spec.Gateways = []v1alpha1.GatewayAddress{"10.87.254.1", "fd87::fe:1"}
	}))
	for _, addr := range addresses {
		waitUntilClientSeen(t, s, "far", addr, len(everyNode))
	}
	waitForAllAnswers(t, s, "far", addresses...)
}

// Two hosts with fairlead-lb serve a port and a port range behind the gateway.
func TestGatewayAndPortRangeInLbYAML(t *testing.T) {
	soakOnly(t, "it takes half a minute")
	s, _ := connect(t)
	buildDMZ(t, s)
	s.Serve(t, "client", "http:80", "udp:20000")
	text := "hosts: ['10.87.0.1, fd87::1', '10.87.0.3, fd87::3']\nvips:\n"
	addresses := []netip.Addr{netip.MustParseAddr("10.89.0.99"), netip.MustParseAddr("fd89::99")}
	for i, addr := range addresses {
		text += fmt.Sprintf(`- {address: '%s', gateway: '%s', interfaces: [dmz], hosts: [10.87.0.3, 10.87.0.1], frontends: [
    {port: 80, backends: {addresses: ['%[3]s']}}, {port: 10000, endPort: 20000, protocol: UDP, backends: {addresses: ['%[3]s']}}]}
`, addr, dmzGateways[i], s.HostAddress(t, "client", addr.Is4()))
	}
	for _, host := range []string{"n1", "n3"} {
		s.StartBalancerForTest(t, host, filepath.Join("/run", "lb.yaml"), text)
	}
	check := func(holder string) {
		t.Helper()
		for _, addr := range addresses {
			ctx := withTimeout(t.Context(), t)
			must(t, scenario.Until(ctx, func() error {
				_, err := s.Output(ctx, holder, "sh", "-c", `ip -o address | grep -F " $0/"`, addr.String())
				return err
			}))
			waitForAllAnswers(t, s, "far", addr)
			waitForServer(t, s, "far", "udp", netip.AddrPortFrom(addr, 20000))
		}
	}
	check("n3")
	cutDMZ(t, s, "n3")
	check("n1")
}
