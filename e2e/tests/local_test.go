package tests

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// TestALocalServiceIsWhereItsPodsAre changes the readiness of pods. The address must be on a node
// with a ready pod, and the pod must see the client.
func TestALocalServiceIsWhereItsPodsAre(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webServiceWith(t, s, "local", func(svc *corev1.Service) {
		svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	}, "n1", "n2")
	pods := map[string]string{"n1": "local-1", "n2": "local-2"}
	for _, addr := range addresses {
		wantLocal(t, s, addr, pods)
		for _, host := range []string{"n1", "n2", "n3", "local-1", "local-2"} {
			// The server may see any address of a client in the cluster.
			s.WaitForAnswer(t, host, addr, 80)
		}
	}
	for node, pod := range pods {
		must(t, s.SetPodReady(ctx, pod, false))
		for _, addr := range addresses {
			wantLocal(t, s, addr, map[string]string{otherNode(node): pods[otherNode(node)]})
		}
		must(t, s.SetPodReady(ctx, pod, true))
		for _, addr := range addresses {
			wantLocal(t, s, addr, pods)
		}
	}
	for _, pod := range pods {
		must(t, s.SetPodReady(ctx, pod, false))
	}
	for _, addr := range addresses {
		wantVIP(t, s, viprequest.VIPName(addr), v1alpha1.VIPHeld, "False ", "externalTrafficPolicy", "Local")
	}
}

func otherNode(node string) string {
	if node == "n1" {
		return "n2"
	}
	return "n1"
}

// wantLocal waits until the pod on the holder answers clients outside of the cluster. The pod must
// see the address of the client.
func wantLocal(t *testing.T, s *scenario.Scenario, addr netip.Addr, pods map[string]string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, host := range []string{"client", "far"} {
		must(t, scenario.Until(ctx, func() error {
			holder, err := s.Holder(ctx, addr, "")
			if err != nil {
				return err
			}
			answer, err := s.Output(ctx, host, "curl", "-s", "--max-time", "1",
				scenario.URL(addr, 80))
			if err != nil {
				return err
			}
			want := pods[holder] + " " + s.HostAddress(t, host, addr.Is4()).String()
			if answer != want {
				return fmt.Errorf("VIP %s on node %s is answered by %q, want %q", addr, holder,
					answer, want)
			}
			return nil
		}))
	}
}
