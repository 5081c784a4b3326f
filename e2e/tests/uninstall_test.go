package tests

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/kube"
)

// TestUninstallationLeavesNothing deletes the product from a second cluster with the manifests of
// the installation. A pool and a Service are in use.
func TestUninstallationLeavesNothing(t *testing.T) {
	first, ctx := connect(t)
	lab, ok := first.Cluster.(*cluster.Lab)
	if !ok {
		t.Skip("needs a lab with a second cluster")
	}
	second, err := lab.StartSecond(ctx, 2)
	must(t, err)
	t.Cleanup(func() { must(t, first.DeleteSecond(context.Background())) })
	t.Setenv(cluster.Socket, second.Socket)
	t.Setenv("KUBECONFIG", second.Kubeconfig)
	s, ctx := connect(t)
	nodes, err := s.Nodes(ctx)
	must(t, err)
	_, err = s.CreatePool(ctx, "lan", "10.87.252.0/28", "fd87::252:0/124")
	must(t, err)
	must(t, s.AddWebPods(ctx, "web", nodes[0]))
	_, err = s.CreateService(ctx, scenario.Service("web"))
	must(t, err)
	addresses, err := s.Addresses(withTimeout(ctx, t), "web", 2)
	must(t, err)
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}

	deleted := make(chan error, 1)
	go func() {
		out, err := exec.CommandContext(withTimeout(ctx, t), "kubectl", "delete",
			"--ignore-not-found", "-k", "../../manifests").CombinedOutput()
		if err != nil {
			err = fmt.Errorf("kubectl delete -k manifests: %w\n%s", err, out)
		}
		deleted <- err
	}()
	removeSpeakers(ctx, t, s, nodes)
	must(t, <-deleted)

	for _, node := range nodes {
		traces, err := scenario.FindKernelState(ctx, s.Cluster, node, addresses...)
		must(t, err)
		tables, err := s.Output(ctx, node, "nft", "list", "tables")
		must(t, err)
		if len(traces) > 0 || strings.Contains(tables, "fairlead") {
			t.Errorf("node %s still has %v; tables:\n%s", node, traces, tables)
		}
	}
}

// removeSpeakers waits until the DaemonSet of the speakers is deleted, then stops the speakers and
// removes their Pods. Kubelets do the same, but the lab has no kubelet.
func removeSpeakers(
	ctx context.Context, t *testing.T, s *scenario.Scenario, nodes []string,
) {
	t.Helper()
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		_, err := s.Core.AppsV1().DaemonSets("fairlead-system").Get(ctx, kube.SpeakerDaemonSet,
			metav1.GetOptions{})
		if !apierrors.IsNotFound(err) {
			return errors.Join(errors.New("the DaemonSet still exists"), err)
		}
		return nil
	}))
	for _, node := range nodes {
		must(t, s.Fault(ctx, cluster.StopSpeaker, node))
		at := int64(0)
		must(t, s.Core.CoreV1().Pods("fairlead-system").Delete(ctx, kube.SpeakerDaemonSet+"-"+node,
			metav1.DeleteOptions{GracePeriodSeconds: &at}))
	}
}
