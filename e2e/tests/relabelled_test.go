package tests

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// TestAPodThatIsRelabelledKeepsItsConnections removes a living pod from its Service. The
// connections of the pod go on until the pod is out of reach. Then the pod counts as dead, long
// before the drain ends.
func TestAPodThatIsRelabelledKeepsItsConnections(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.DrainSeconds = new(int32(3600)) })
	addresses := twoPodService(t, s, "relabelled", 9000, "tcp:9000")
	relabelled, remaining := "relabelled-1", "relabelled-2"
	var held []*connection
	for _, addr := range addresses {
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			c, server := openConnection(t, s, "client", addr, 80)
			if server != relabelled {
				return fmt.Errorf("%s answers at VIP %s, want %s", server, addr, relabelled)
			}
			held = append(held, c)
			return nil
		}))
	}
	patch := []byte(`{"metadata":{"labels":{"app":"quarantine"}}}`)
	_, err := s.Core.CoreV1().Pods(scenario.Namespace).Patch(ctx, relabelled, types.MergePatchType,
		patch, metav1.PatchOptions{})
	must(t, err)
	for i, addr := range addresses {
		waitForVirtualService(t, s, everyNode, addr, "mh", sameOnAllNodes(hostWeights(t, s, addr, 9000,
			map[string]int{relabelled: 0, remaining: 1})))
		if server := held[i].mustRequest(); server != relabelled {
			t.Errorf("the established connection to VIP %s is answered by %s, not by %s", addr,
				server, relabelled)
		}
	}
	want := hostWeights(t, s, addresses[0], 9000, map[string]int{remaining: 1})
	_, err = s.Output(ctx, relabelled, "ip", "link", "set", "eth0", "down")
	must(t, err)
	waitForVirtualService(t, s, everyNode, addresses[0], "mh", sameOnAllNodes(want))
}
