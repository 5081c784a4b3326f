package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

func internalByServiceProxy(spec *v1alpha1.VIPPoolSpec) {
	spec.InternalTraffic = v1alpha1.InternalServiceProxy
	spec.Forwarding = v1alpha1.ForwardTransparent
}

// refusesInternalTraffic reports whether the lab has kube-proxy in ipvs mode, or isolated datapaths.
func refusesInternalTraffic(t *testing.T, s *scenario.Scenario) bool {
	t.Helper()
	_, err := s.Output(t.Context(), "n1", "ip", "link", "show", "kube-ipvs0")
	return err == nil || isIsolated(t, s)
}

// TestServiceProxyTakesInternalTraffic lets kube-proxy serve pods and nodes. With forwarding Transparent a pod sees
// the source IP of a client outside only if Fairlead balances that client.
func TestServiceProxyTakesInternalTraffic(t *testing.T) {
	s, ctx := connect(t)
	pool := s.TemporaryPool(t, scenario.OnNodes("n1"), internalByServiceProxy)
	if refusesInternalTraffic(t, s) {
		wantInternalTrafficRefused(t, s)
		return
	}
	addresses := delegatedService(t, s, "inside")
	for _, addr := range addresses {
		waitUntilHeldBy(t, s, addr, "n1")
		waitForKubeProxy(t, s, addr, "n1", "n3", "inside-n1", "inside-n2")
		waitForOwnAddress(t, s, "client", addr)
	}
	waitForPort(t, "default/inside", "internalTraffic ServiceProxy", func(p explain.Port) bool {
		return p.InternalTraffic == v1alpha1.InternalServiceProxy
	})
	addHostPort(t, s, "n1")
	for _, addr := range addresses {
		waitForKubeProxy(t, s, addr, "n1", "inside-n1")
		waitForOwnAddress(t, s, "client", addr)
	}
	must(t, s.ChangePool(ctx, pool, scenario.OnNodes("n3")))
	for _, addr := range addresses {
		waitUntilHeldBy(t, s, addr, "n3")
		waitForKubeProxy(t, s, addr, "n2", "n3", "inside-n1")
		waitForOwnAddress(t, s, "client", addr)
	}
}

// TestServiceProxyTakesInternalTrafficByBGP is the same for a VIP that all nodes announce.
func TestServiceProxyTakesInternalTrafficByBGP(t *testing.T) {
	soakOnly(t, "starts a router")
	s, _ := connect(t)
	if refusesInternalTraffic(t, s) {
		t.Skip("this lab refuses internalTraffic ServiceProxy, which TestServiceProxyTakesInternalTraffic checks")
	}
	_, addresses := delegatedServiceByBGP(t, s, "inside", internalByServiceProxy)
	for _, addr := range addresses {
		waitForKubeProxy(t, s, addr, "n1", "n3", "inside-n1", "inside-n2")
		waitForOwnAddress(t, s, "far", addr)
	}
}

// waitForKubeProxy waits until pods answer some clients, and IPVS has got no connection of them on any node.
func waitForKubeProxy(t *testing.T, s *scenario.Scenario, addr netip.Addr, clients ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	inIPVS := func() (count int) {
		for _, node := range everyNode {
			out, err := s.Output(ctx, node, "ipvsadm", "-Lnc")
			must(t, err)
			count += strings.Count(out, netip.AddrPortFrom(addr, 80).String())
		}
		return count
	}
	for _, client := range clients {
		must(t, scenario.Until(ctx, func() error {
			before := inIPVS()
			servers, _, err := sendRequests(ctx, s, client, addr, 8)
			if err != nil {
				return err
			}
			for server := range servers {
				if !strings.HasPrefix(server, "inside-") {
					return fmt.Errorf("%s answers %s at VIP %s, want a pod", server, client, addr)
				}
			}
			if added := inIPVS() - before; added > 0 {
				return fmt.Errorf("IPVS has got %d connections from %s to VIP %s", added, client, addr)
			}
			return nil
		}))
	}
}

// wantInternalTrafficRefused checks that the Service keeps ipMode Proxy, says why, and answers all clients.
func wantInternalTrafficRefused(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	w := newSite(t, s, masqueradeService)
	must(t, scenario.Until(ctx, func() error {
		service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, masqueradeService, metav1.GetOptions{})
		if err == nil && !strings.Contains(fmt.Sprint(service.Status.Conditions), "internalTraffic") {
			err = fmt.Errorf("the conditions give no reason: %v", service.Status.Conditions)
		}
		return err
	}))
	_, err := s.AddressesIn(ctx, corev1.LoadBalancerIPModeProxy, masqueradeService, familyCount(t, s))
	must(t, err)
	for _, addr := range w.vips[masqueradeService] {
		for _, client := range []string{"client", "n2", sitePod("n2")} {
			s.WaitForAnswer(t, client, addr, 80)
		}
	}
}

// addHostPort gives port 80 of all addresses of a node to a server of the node, by rules that come before those of
// kube-proxy.
func addHostPort(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	s.Serve(t, node, "http:2222")
	addPortmapRules(t, s, node, "fib daddr type local tcp dport 80 redirect to :2222")
}

// addPortmapRules adds DNAT for arriving packets and for the node's own, until the test ends.
func addPortmapRules(t *testing.T, s *scenario.Scenario, node, rule string) {
	t.Helper()
	_, err := s.Output(t.Context(), node, "nft", strings.ReplaceAll("table inet like-portmap { "+
		"chain pre { type nat hook prerouting priority -101; RULE; }; chain out { type nat hook output priority -101; RULE; }; }",
		"RULE", rule))
	must(t, err)
	t.Cleanup(func() {
		_, err := s.Output(context.Background(), node, "nft", "delete table inet like-portmap")
		must(t, err)
	})
}
