// Package tests contains the end-to-end tests: clients send real packets through a real cluster.
// The tests run in a lab (make test-lab NAME=e2e), and use the lab only through package cluster.
package tests

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// Short names of the most frequent helpers.
var (
	withTimeout = scenario.WithTimeout
	must        = scenario.Must
)

// connect returns the cluster and the context of a test. Boots and probes return only when they are ready.
func connect(t testing.TB) (*scenario.Scenario, context.Context) {
	t.Helper()
	s, ctx := scenario.Connect(t)
	s.WaitsForReady = true
	return s, ctx
}

// webService creates a dual-stack Service with one pod on each of the named nodes, and returns the
// addresses. Service and pods end with the test, which fails if the nodes keep any trace of them.
func webService(t testing.TB, s *scenario.Scenario, name string, nodes ...string) []netip.Addr {
	t.Helper()
	return webServiceWith(t, s, name, func(*corev1.Service) {}, nodes...)
}

// webServiceWith is like webService. change modifies the Service before its creation.
func webServiceWith(
	t testing.TB, s *scenario.Scenario, name string, change func(*corev1.Service), nodes ...string,
) []netip.Addr {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, s.AddWebPods(ctx, name, nodes...))
	return exposePods(t, s, scenario.Service(name, change), 2, len(nodes))
}

// exposePods creates a Service for existing pods with the names SERVICE-1, SERVICE-2 and so on. It
// returns the addresses of the Service, one for each family. Service and pods end with the test,
// which fails if the nodes keep any trace of them.
func exposePods(
	t testing.TB, s *scenario.Scenario, service *corev1.Service, families, pods int,
) []netip.Addr {
	t.Helper()
	ctx, name := withTimeout(t.Context(), t), service.Name
	_, err := s.CreateService(ctx, service)
	must(t, err)
	addresses, err := s.Addresses(ctx, name, families)
	must(t, err)
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, name,
			metav1.DeleteOptions{}))
		for i := range pods {
			must(t, s.DeletePod(ctx, fmt.Sprintf("%s-%d", name, i+1)))
		}
		must(t, s.WaitUntilRemoved(ctx, addresses...))
	})
	return addresses
}
