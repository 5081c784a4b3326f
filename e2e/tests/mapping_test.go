package tests

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller"
)

// clusterIPService creates a dual-stack Service of type ClusterIP with a pod.
func clusterIPService(t *testing.T, s *scenario.Scenario, name string) {
	t.Helper()
	must(t, s.AddWebPods(t.Context(), name, "n1"))
	temporaryService(t, s, name, func(service *corev1.Service) {
		service.Spec.Type = corev1.ServiceTypeClusterIP
	})
	t.Cleanup(func() { must(t, s.DeletePod(context.Background(), name+"-1")) })
}

// writeAddressMap creates or replaces a ConfigMap in the namespace of the product.
func writeAddressMap(
	t *testing.T, s *scenario.Scenario, name string, labels, data map[string]string,
) {
	t.Helper()
	ctx := t.Context()
	maps := s.Core.CoreV1().ConfigMaps(scenario.SystemNamespace)
	object := &corev1.ConfigMap{
		Name: name, Labels: labels, Data: data,
	}
	if _, err := maps.Update(ctx, object, metav1.UpdateOptions{}); err == nil {
		return
	}
	_, err := maps.Create(ctx, object, metav1.CreateOptions{})
	must(t, err)
}

func TestAConfigMapMapsAddressesToServices(t *testing.T) {
	s, ctx := connect(t)
	clusterIPService(t, s, "mapped-a")
	clusterIPService(t, s, "mapped-b")
	v4, v6 := netip.MustParseAddr("10.87.110.5"), netip.MustParseAddr("fd87::110:5")
	unassigned, moved := netip.MustParseAddr("10.87.110.6"), netip.MustParseAddr("10.87.110.7")
	const name = "fairlead-vips"
	writeAddressMap(t, s, name, nil, map[string]string{
		v4.String(): "default/mapped-a", viprequest.VIPName(v6): "default/mapped-a:NAT",
		unassigned.String(): "",
	})
	for _, addr := range []netip.Addr{v4, v6} {
		if answer := s.WaitForAnswer(t, "client", addr, 80); answer[:8] != "mapped-a" {
			t.Errorf("VIP %s is answered by %s", addr, answer)
		}
	}
	// An address without a Service answers only pings.
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		_, err := s.Output(ctx, "client", "ping", "-c", "1", "-W", "1", unassigned.String())
		return err
	}))

	started := time.Now()
	writeAddressMap(t, s, name, nil, map[string]string{
		v4.String(): "default/mapped-b", "by-value": fmt.Sprintf("%s=default/mapped-a, "+
			"%s=default/mapped-b", v6, moved), "10.87.110.500": "default/mapped-a",
	})
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		answer, err := s.Output(ctx, "client", "curl", "-s", "--max-time", "1",
			scenario.URL(v4, 80))
		if err == nil && answer[:8] != "mapped-b" {
			return fmt.Errorf("VIP %s is answered by %s", v4, answer)
		}
		return err
	}))
	t.Logf("a change of the ConfigMap took effect after %v", time.Since(started))
	s.WaitForAnswer(t, "client", v6, 80)
	s.WaitForAnswer(t, "client", moved, 80)
	must(t, s.WaitUntilRemoved(withTimeout(ctx, t), unassigned))
	waitForEvent(t, s, "ConfigMap", name, controller.ReasonBadEntry, "10.87.110.500")

	must(t, s.Core.CoreV1().ConfigMaps(scenario.SystemNamespace).Delete(ctx, name,
		metav1.DeleteOptions{}))
	must(t, s.WaitUntilRemoved(withTimeout(ctx, t), v4, v6, moved))
}
