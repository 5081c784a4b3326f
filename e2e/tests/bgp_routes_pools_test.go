package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

// unfilteredRouter configures FRR to take all routes. The lines say who belongs to the group "nodes".
func unfilteredRouter(lines ...string) string {
	config := fmt.Sprintf("router bgp %d\n bgp router-id 192.0.2.1\n no bgp ebgp-requires-policy\n"+
		" neighbor nodes peer-group\n neighbor nodes remote-as 64512\n %s\n", routerASN, strings.Join(lines, "\n "))
	for _, family := range []string{"ipv4", "ipv6"} {
		config += " address-family " + family + " unicast\n  neighbor nodes activate\n  maximum-paths 8\n" +
			" exit-address-family\n"
	}
	return config
}

const anyNode = "bgp listen range 10.87.0.0/16 peer-group nodes"

func onlyLocalPods(service *corev1.Service) {
	service.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
}

// waitForOutput waits until the output of a script on a host contains a text. The script may fail.
func waitForOutput(t *testing.T, s *scenario.Scenario, host, script, want string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		out, err := s.Output(ctx, host, "sh", "-c", script+" 2>&1; true")
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s on %s prints %q, want %q", script, host, out, want)
		}
		return err
	}))
}

func TestRoutesFollowServicesAndPools(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", unfilteredRouter(anyNode))
	shared, local := webService(t, s, "shared", "n1"), webServiceWith(t, s, "own", onlyLocalPods, "n1", "n2")
	hops := func(t *testing.T, count int, addresses []netip.Addr) {
		t.Helper()
		must(t, router.WaitForHops(withTimeout(ctx, t), count, addresses...))
	}
	hops(t, 3, shared)

	t.Run("a cordon leaves the route of a Local Service", func(t *testing.T) {
		must(t, s.Cordon(ctx, "n1", true))
		hops(t, 2, shared)
		hops(t, 2, local)
		must(t, s.Cordon(ctx, "n1", false))
	})
	t.Run("a node without pods serves a Local Service", func(t *testing.T) {
		for _, addr := range local { // the node's gateway does not know the address
			s.WaitForAnswer(t, "n3", addr, 80)
		}
	})
	t.Run("why names a router that does not use a route", func(t *testing.T) {
		soakOnly(t, "waits for a trial of the route")
		_, err := router.Show(ctx, "configure terminal", "ipv6 prefix-list none deny any",
			fmt.Sprint("router bgp ", routerASN), "address-family ipv6 unicast", "neighbor nodes prefix-list none in",
			"end", "clear bgp *")
		must(t, err)
		waitForSessions(t, s, "fabric", "3/3", shared[1].String())
		waitForWhy(t, shared[1].String(), "that the announced route is unused", func(a explain.Answer) bool {
			return !a.Healthy && a.Code == v1alpha1.VIPReasonNoRoute && len(a.Announced) > 0
		})
		waitForWhy(t, shared[0].String(), "three announcers", func(a explain.Answer) bool { return a.Healthy && len(a.Announced) == 3 })
		_, err = router.Show(ctx, "configure terminal", "ipv6 prefix-list none seq 1 permit any", "end", "clear bgp *")
		must(t, err)
	})
	t.Run("an aggregate has no loop, and leaves Local Services their nodes", func(t *testing.T) {
		must(t, s.ChangePool(ctx, "edge", func(spec *v1alpha1.VIPPoolSpec) {
			spec.Aggregate = &v1alpha1.Aggregate{IPv4Length: 28, IPv6Length: 124}
		}))
		hops(t, 0, shared)
		hops(t, 2, local)
		for _, addr := range shared {
			s.WaitForAnswer(t, "far", addr, 80)
		}
		for unused, from := range map[string]bool{"198.51.100.15": true, "fd51::f": false} {
			route := fmt.Sprintf("ip route get %s from %s", unused, s.HostAddress(t, "far", from))
			waitForOutput(t, s, "n3", route+" iif eth0", "Invalid argument")
			waitForOutput(t, s, "n3", "ip route get "+unused, "dev eth0")
		}
	})
}
