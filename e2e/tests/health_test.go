package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	pods "github.com/fairlead/fairlead/e2e/lab/serve"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// twoPodService creates a Service with pods on n1 and n2, and returns its addresses when they are served.
// The pods have the servers in listens, and the Service uses the target port.
func twoPodService(
	t *testing.T, s *scenario.Scenario, name string, port int32, listens ...string,
) []netip.Addr {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for i, node := range []string{"n1", "n2"} {
		_, err := s.AddPod(ctx, cluster.Pod{
			Name: fmt.Sprintf("%s-%d", name, i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": name}, Listen: listens,
		})
		must(t, err)
	}
	addresses := exposePods(t, s, scenario.Service(name, func(service *corev1.Service) {
		service.Spec.Ports[0].TargetPort = intstr.FromInt32(port)
	}), 2, 2)
	for _, addr := range addresses {
		waitUntilServed(t, s, addr, "2/2")
	}
	return addresses
}

// hostWeights returns the expected weights of pods or nodes at a port. A host with a weight below
// 0 is no backend.
func hostWeights(
	t *testing.T, s *scenario.Scenario, addr netip.Addr, port uint16, weights map[string]int,
) map[netip.AddrPort]int {
	t.Helper()
	out := map[netip.AddrPort]int{}
	for host, weight := range weights {
		if weight >= 0 {
			out[netip.AddrPortFrom(s.HostAddress(t, host, addr.Is4()), port)] = weight
		}
	}
	return out
}

func TestAPodThatTerminatesKeepsItsConnections(t *testing.T) {
	s, ctx := connect(t)
	name := s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.DrainSeconds = new(int32(3600))
	})
	addresses := twoPodService(t, s, "draining", 9000, "tcp:9000")
	terminating, remaining := "draining-1", "draining-2"
	var held []*connection
	for _, addr := range addresses {
		waitForVirtualService(t, s, everyNode, addr, "mh", sameOnAllNodes(hostWeights(t, s, addr, 9000,
			map[string]int{terminating: 1, remaining: 1})))
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			c, server := openConnection(t, s, "client", addr, 80)
			if server != terminating {
				return fmt.Errorf("%s answers at VIP %s, want %s", server, addr, terminating)
			}
			held = append(held, c)
			return nil
		}))
	}
	must(t, s.TerminatePod(ctx, terminating))
	for i, addr := range addresses {
		waitForVirtualService(t, s, everyNode, addr, "mh", sameOnAllNodes(hostWeights(t, s, addr, 9000,
			map[string]int{terminating: 0, remaining: 1})))
		for range 6 {
			if _, server := openConnection(t, s, "client", addr, 80); server != remaining {
				t.Errorf("a new connection to VIP %s went to %s, which terminates", addr, server)
			}
		}
		if server := held[i].mustRequest(); server != terminating {
			t.Errorf("the established connection to VIP %s is answered by %s, not by %s", addr,
				server, terminating)
		}
	}
	// A short drain ends the last connections.
	patch := []byte(`{"spec":{"drainSeconds":5}}`)
	_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, name, types.MergePatchType,
		patch, metav1.PatchOptions{})
	must(t, err)
	for _, addr := range addresses {
		waitForVirtualService(t, s, everyNode, addr, "mh",
			sameOnAllNodes(hostWeights(t, s, addr, 9000, map[string]int{remaining: 1})))
		waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonDrainEnded,
			netip.AddrPortFrom(s.HostAddress(t, terminating, addr.Is4()), 9000).String(), "80/TCP", " 1 ", "drainSeconds")
	}
}

func TestAPodThatTerminatesWithoutConnectionsIsRemovedByTheHolder(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.DrainSeconds = new(int32(3600)) })
	addresses := twoPodService(t, s, "idle", 9000, "tcp:9000")
	want := func(holder, standby int) {
		t.Helper()
		for _, addr := range addresses {
			waitForVirtualService(t, s, everyNode, addr, "mh",
				func(node, nodeOnDuty string) map[netip.AddrPort]int {
					weight := standby
					if node == nodeOnDuty {
						weight = holder
					}
					return hostWeights(t, s, addr, 9000, map[string]int{
						"idle-1": weight, "idle-2": 1,
					})
				})
		}
	}
	want(1, 1)
	must(t, s.TerminatePod(ctx, "idle-1"))
	want(-1, 0)
}

// withGRPCCheck gives a pool two nodes as backends, with a gRPC check and a last resort. far has
// an IPv4 address for true and an IPv6 address for false.
func withGRPCCheck(far map[bool]netip.Addr) func(*v1alpha1.VIPPoolSpec) {
	return func(spec *v1alpha1.VIPPoolSpec) {
		spec.Backends = &v1alpha1.Backends{
			Kind: v1alpha1.BackendNodes, Port: 8080, NodeSelector: scenario.NodesNamed("n1", "n2"),
		}
		spec.DrainSeconds = new(int32(0))
		spec.HealthCheck = &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckGRPC, Port: 9090, IntervalSeconds: 1,
			RemoveAfterSeconds: new(int32(1)),
			LastResort: []string{
				netip.AddrPortFrom(far[true], 8081).String(),
				netip.AddrPortFrom(far[false], 8081).String(),
			},
		}
	}
}

func TestBackendsThatFailByGRPCAreRemovedAndReplaced(t *testing.T) {
	soakOnly(t, "waits for many health checks")
	s, ctx := connect(t)
	far := map[bool]netip.Addr{
		true: s.HostAddress(t, "far", true), false: s.HostAddress(t, "far", false),
	}
	name := s.TemporaryPool(t, withGRPCCheck(far))
	health := map[string]*scenario.HostServer{}
	for _, node := range []string{"n1", "n2"} {
		s.Serve(t, node, "http:8080")
		health[node] = s.Serve(t, node, "grpc:9090")
	}
	s.Serve(t, "far", "http:8081")
	addresses := webService(t, s, "checked")
	want := func(lastResort bool, up ...string) {
		t.Helper()
		for _, addr := range addresses {
			weights := map[netip.AddrPort]int{}
			if lastResort {
				weights[netip.AddrPortFrom(far[addr.Is4()], 8081)] = 1
			}
			for _, backend := range up {
				weights[netip.AddrPortFrom(s.HostAddress(t, backend, addr.Is4()), 8080)] = 1
			}
			waitForVirtualService(t, s, everyNode, addr, "mh", sameOnAllNodes(weights))
		}
	}
	want(false, "n1", "n2")
	health["n2"].Stop()
	want(false, "n1")
	health["n1"].Stop()
	want(true)
	for _, addr := range addresses {
		servers := answeringServers(t, s, "client", addr)
		if len(servers) != 1 || !servers["far"] {
			t.Errorf("VIP %s was answered by %v, not by the last resort", addr, servers)
		}
		waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonQuorumLost, "80/TCP", "0 of 2")
	}
	patch := []byte(`{"spec":{"healthCheck":{"lastResort":null,"whenAllFail":"Closed"}}}`)
	_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, name, types.MergePatchType,
		patch, metav1.PatchOptions{})
	must(t, err)
	want(false)
	for _, addr := range addresses {
		wantRefused(t, s, "client", addr)
	}
	s.Serve(t, "n2", "grpc:9090")
	want(false, "n2")
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}

// wantRefused checks that an address refuses connections from a host.
func wantRefused(t *testing.T, s *scenario.Scenario, host string, addr netip.Addr) {
	t.Helper()
	_, err := s.Output(t.Context(), host, "curl", "-sS", "--max-time", "10",
		scenario.URL(addr, 80))
	exit := (*cluster.ExitError)(nil)
	if !errors.As(err, &exit) ||
		!strings.Contains(strings.ToLower(err.Error()), "connection refused") &&
			!strings.Contains(err.Error(), "Could not connect") &&
			!strings.Contains(err.Error(), "Couldn't connect") {
		t.Errorf("VIP %s asked by %s: error %v, want a refused connection", addr, host, err)
	}
}

func TestAUDPCheckComparesTheReply(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.HealthCheck = &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckUDP, IntervalSeconds: 1, Payload: []byte("who"),
			ExpectedReply: []byte("resolver-1 "),
		}
	})
	ctx := withTimeout(t.Context(), t)
	for i, node := range []string{"n1", "n2"} {
		_, err := s.AddPod(ctx, cluster.Pod{
			Name: fmt.Sprintf("resolver-%d", i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": "resolver"}, Listen: []string{"udp:5300"},
		})
		must(t, err)
	}
	_, err := s.CreateService(ctx, scenario.Service("resolver", func(service *corev1.Service) {
		service.Spec.Ports = []corev1.ServicePort{
			{
				Name: "dns", Port: 53, Protocol: corev1.ProtocolUDP,
				TargetPort: intstr.FromInt32(5300),
			},
		}
	}))
	must(t, err)
	addresses, err := s.Addresses(ctx, "resolver", 2)
	must(t, err)
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "resolver",
			metav1.DeleteOptions{}))
		for i := range 2 {
			must(t, s.DeletePod(ctx, fmt.Sprintf("resolver-%d", i+1)))
		}
		must(t, s.WaitUntilRemoved(ctx, addresses...))
	})
	for _, addr := range addresses {
		waitForBackends(t, s, addr, "1/2")
		wrong := netip.AddrPortFrom(s.HostAddress(t, "resolver-2", addr.Is4()), 5300)
		waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonBackendDown, wrong.String(), "UDP", "expected")
		// UDP flows do not leave a backend of weight 0, so IPVS must not have the backend.
		for _, node := range everyNode {
			must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
				text, err := s.Output(t.Context(), node, "ipvsadm", "-Ln")
				if err == nil && (strings.Contains(text, wrong.String()) ||
					!strings.Contains(text, "UDP  "+netip.AddrPortFrom(addr, 53).String())) {
					err = fmt.Errorf("node %s lacks VIP %s, or still has backend %s:\n%s", node,
						addr, wrong, text)
				}
				return err
			}))
		}
	}
}

// TestAnHTTPSCheckVerifiesTheCertificate checks two pods. Both pods have their own certificate for
// the same name.
func TestAnHTTPSCheckVerifiesTheCertificate(t *testing.T) {
	s, ctx := connect(t)
	checked := s.TemporaryPool(t, func(*v1alpha1.VIPPoolSpec) {})
	const name = "by-https"
	addresses := twoPodService(t, s, name, 8080, "http:8080", "https:8443")
	var bundles []string
	for _, pod := range []string{name + "-1", name + "-2"} {
		to := netip.AddrPortFrom(s.HostAddress(t, pod, true), 8443).String()
		out, err := s.Output(ctx, "n1", "sh", "-c", "openssl s_client -connect "+to+
			" </dev/null 2>/dev/null | openssl x509")
		must(t, err)
		bundles = append(bundles, out+"\n")
	}
	verify := func(host, bundle string) map[string]any {
		return map[string]any{"verifyCertificate": true, "host": host, "caBundle": bundle}
	}
	for _, check := range []struct {
		name string
		spec map[string]any
		want string
	}{
		{"without verification", map[string]any{}, "2/2"},
		{"with the certificate of one pod as authority", verify(pods.TLSName, bundles[0]), "1/2"},
		{
			"with both certificates as authorities", verify(pods.TLSName, bundles[0]+bundles[1]),
			"2/2",
		},
		{"with another host name", verify("other.lab", bundles[0]+bundles[1]), "0/2"},
		{
			"with an expected body", map[string]any{"host": pods.TLSName,
				"bodyContains": name + "-2 "}, "1/2",
		},
	} {
		maps.Copy(check.spec, map[string]any{
			"type": "HTTPS", "port": 8443, "intervalSeconds": 1, "rise": 1, "fall": 1,
		})
		patch, err := json.Marshal([]any{
			map[string]any{"op": "add", "path": "/spec/healthCheck", "value": check.spec},
		})
		must(t, err)
		_, err = s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, checked, types.JSONPatchType,
			patch, metav1.PatchOptions{})
		must(t, err)
		t.Logf("HTTPS check %s: want %s backends", check.name, check.want)
		for _, addr := range addresses {
			waitForBackends(t, s, addr, check.want)
		}
	}
	for _, addr := range addresses {
		waitForServers(t, s, "client", scenario.URL(addr, 80), name+"-2") // the status may change before the kernel
		for server := range answeringServers(t, s, "client", addr) {
			if server != name+"-2" {
				t.Errorf("VIP %s is answered by %s, which fails its health check", addr, server)
			}
		}
	}
}
