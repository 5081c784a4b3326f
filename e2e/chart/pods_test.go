package chart

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// await runs Helm with --wait, as the manual says. So the hooks run after the API server has accepted the CRDs.
func (r release) await(args ...string) {
	r.Helper()
	var kubelets sync.WaitGroup
	defer kubelets.Wait()
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	kubelets.Go(func() { wait.UntilWithContext(ctx, r.startPods, time.Second) })
	r.helm(append(args, "--wait")...)
}

// startPods reports the new pods as ready, because the lab has no kubelets. The next call repeats what fails.
func (r release) startPods(ctx context.Context) {
	const ready = `{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}`
	namespace := "--namespace=" + r.namespace
	pods, _ := exec.CommandContext(ctx, "kubectl", "get", "pods", namespace, "--field-selector=status.phase=Pending", "-o=name").Output()
	for pod := range strings.FieldsSeq(string(pods)) {
		_ = exec.CommandContext(ctx, "kubectl", "patch", pod, namespace, "--subresource=status", "--patch="+ready).Run()
	}
}
