package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// servedBy has the pods that serve each URL.
type servedBy map[string][]string

// checkServedBy sends many requests from a host to each URL, and returns an error if other pods answer than wanted.
func checkServedBy(ctx context.Context, s *scenario.Scenario, host string, want servedBy) error {
	// 24 requests miss one of three pods in one of 17,000 cases.
	options := cluster.ProbeOptions{Count: 24, Every: 100 * time.Millisecond, Timeout: 2 * time.Second}
	probe, err := s.Probe(ctx, host, options, slices.Sorted(maps.Keys(want))...)
	if err != nil {
		return err
	}
	summaries, err := probe.Wait(ctx)
	if err == nil && len(summaries) != len(want) {
		err = fmt.Errorf("%s has results for %d URLs, want %d", host, len(summaries), len(want))
	}
	for _, summary := range summaries {
		if got := slices.Sorted(maps.Keys(summary.By)); !slices.Equal(got, want[summary.URL]) {
			err = errors.Join(err, fmt.Errorf("%s is served at %s by %v, want %v (failures: %v)",
				host, summary.URL, got, want[summary.URL], summary.Why))
		}
	}
	return err
}

// wantServed waits until checkServedBy succeeds.
func wantServed(t *testing.T, s *scenario.Scenario, host string, want servedBy) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error { return checkServedBy(ctx, s, host, want) }))
}

// noPodServes returns all VIPs without a pod.
func (w *site) noPodServes() servedBy {
	none := servedBy{}
	for _, addresses := range w.vips {
		for _, url := range scenario.URLs(addresses) {
			none[url] = nil
		}
	}
	return none
}

// allowOnlyNetworks creates a NetworkPolicy that lets only some networks reach the pods of the site.
func (w *site) allowOnlyNetworks(t *testing.T, networks ...string) {
	t.Helper()
	var from []networkingv1.NetworkPolicyPeer
	for _, network := range networks {
		from = append(from, networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: network}})
	}
	policies := w.Core.NetworkingV1().NetworkPolicies(scenario.Namespace)
	_, err := policies.Create(t.Context(), &networkingv1.NetworkPolicy{
		Name: "site",
		Spec: networkingv1.NetworkPolicySpec{
			PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": "site"}},
			Ingress:     []networkingv1.NetworkPolicyIngressRule{{From: from}},
		},
	}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() { must(t, policies.Delete(context.Background(), "site", metav1.DeleteOptions{})) })
}

// nodePort returns the URL of a Service at a node, in the family of a VIP.
func (w *site) nodePort(t *testing.T, way, node string, vip netip.Addr) string {
	t.Helper()
	service, err := w.Core.CoreV1().Services(scenario.Namespace).Get(t.Context(), way, metav1.GetOptions{})
	must(t, err)
	return scenario.URL(w.HostAddress(t, node, vip.Is4()), int(service.Spec.Ports[0].NodePort))
}

// expectedUnderPolicy returns who serves a client at the VIPs on n1, and at the NodePorts that send packets the same
// way. client and nodes say whether the policy admits the client, and the nodes' addresses towards pods.
func (w *site) expectedUnderPolicy(t *testing.T, client, nodes bool) servedBy {
	t.Helper()
	want := servedBy{}
	add := func(admitted bool, node string, urls ...string) {
		for _, url := range urls {
			pods := want[url]
			if admitted {
				pods = append(pods, sitePod(node))
			}
			want[url] = pods // a URL that nobody serves is asked, too
		}
	}
	for _, node := range w.nodes {
		// The first node judges a packet for its own pod before it masquerades the packet.
		for _, vip := range w.vips[masqueradeService] {
			add(node == "n1" && client || node != "n1" && nodes, node,
				scenario.URL(vip, 80), w.nodePort(t, masqueradeService, "n1", vip))
		}
		for _, vip := range w.vips[localService] {
			add(client && node == "n1", node, scenario.URL(vip, 80))
			add(client, node, w.nodePort(t, localService, node, vip))
		}
		// Transparent is like the NodePorts of Local on all nodes together.
		for _, vip := range w.vips[transparentService] {
			add(client, node, scenario.URL(vip, 80))
		}
	}
	return want
}

// wantPoliciesEnforced asks the VIPs on n1 and kube-proxy's NodePorts under the same NetworkPolicy.
func (w *site) wantPoliciesEnforced(t *testing.T) {
	s := w.Scenario
	nodesWith(t, s, "--plugin k3s", func(host cluster.Host) bool { return host.Plugin == cluster.K3s })
	t.Run("a policy admits one client", func(t *testing.T) {
		w.allowOnlyNetworks(t, "10.88.0.0/24", "fd88::/64")
		wantServed(t, s, "far", w.expectedUnderPolicy(t, true, false))
		wantServed(t, s, "client", w.expectedUnderPolicy(t, false, false))
		wantServed(t, s, sitePod("n2"), w.noPodServes())
	})
	t.Run("a policy admits the cluster", func(t *testing.T) {
		w.allowOnlyNetworks(t, "10.244.0.0/16", "fd00:244::/32")
		wantServed(t, s, "client", w.expectedUnderPolicy(t, false, true))
	})
}
