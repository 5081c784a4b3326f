package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestHealthCheckNodePortReportsLocalPods asks every node whether it has ready pods of a Service
// with externalTrafficPolicy Local. Load balancers outside of the cluster ask the same at the
// healthCheckNodePort. kube-proxy serves the port. On a node without kube-proxy, the speaker does.
func TestHealthCheckNodePortReportsLocalPods(t *testing.T) {
	soakOnly(t, "waits for kube-proxy to leave and take a port")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	webServiceWith(t, s, "told", func(svc *corev1.Service) {
		svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	}, "n1", "n2")
	service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, "told",
		metav1.GetOptions{})
	must(t, err)
	port := uint16(service.Spec.HealthCheckNodePort)
	pods := map[string]bool{"n1": true, "n2": true}
	nodeWithPod, nodeWithoutPod := "n1", "n3"
	proxied := hasKubeProxy(t, s)
	for _, node := range everyNode {
		wantNodeHealth(t, s, node, port, pods[node], !proxied)
	}
	if proxied {
		for _, node := range []string{nodeWithPod, nodeWithoutPod} {
			must(t, s.Fault(ctx, cluster.StopKubeProxy, node))
			defer func() {
				must(t, s.Fault(context.WithoutCancel(ctx), cluster.StartKubeProxy, node))
			}()
		}
		for _, node := range []string{nodeWithPod, nodeWithoutPod} {
			wantNodeHealth(t, s, node, port, pods[node], true)
		}
	}
	must(t, s.SetPodReady(ctx, "told-1", false))
	wantNodeHealth(t, s, nodeWithPod, port, false, true)
	must(t, s.SetPodReady(ctx, "told-1", true))
	wantNodeHealth(t, s, nodeWithPod, port, true, true)
	if proxied {
		for _, node := range []string{nodeWithPod, nodeWithoutPod} {
			must(t, s.Fault(ctx, cluster.StartKubeProxy, node))
			wantNodeHealth(t, s, node, port, pods[node], false)
		}
	}
}

// hasKubeProxy reports whether kube-proxy runs in the cluster.
func hasKubeProxy(t *testing.T, s *scenario.Scenario) bool {
	t.Helper()
	processes, err := s.Processes(t.Context())
	must(t, err)
	for _, process := range processes {
		if strings.HasPrefix(process.Name, "kube-proxy-") {
			return true
		}
	}
	return false
}

// wantNodeHealth waits until the speaker of a node serves a healthCheckNodePort, or another
// program if speaker is false. By IPv4 and IPv6, the port must report whether the node has ready
// pods.
func wantNodeHealth(
	t *testing.T, s *scenario.Scenario, node string, port uint16, pods, speaker bool,
) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		sockets, err := s.Output(ctx, node, "ss", "-Hltnp", "sport", "=", fmt.Sprint(port))
		if err == nil && (sockets == "" || strings.Contains(sockets, "fairlead") != speaker) {
			err = fmt.Errorf("healthCheckNodePort %d of node %s is served by %q, "+
				"want the speaker: %v", port, node, sockets, speaker)
		}
		return err
	}))
	want := "503"
	if pods {
		want = "200"
	}
	for _, is4 := range []bool{true, false} {
		addr := s.HostAddress(t, node, is4)
		must(t, scenario.Until(ctx, func() error {
			status, err := s.Output(ctx, "client", "curl", "-s", "-o", "/dev/null", "-w",
				"%{http_code}", "--max-time", "2",
				fmt.Sprintf("http://%s/healthz", netip.AddrPortFrom(addr, port)))
			if err == nil && status != want {
				err = fmt.Errorf("%s answers %s on healthCheckNodePort %d, want %s", addr, status,
					port, want)
			}
			return err
		}))
	}
}
