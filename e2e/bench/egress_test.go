package bench

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// BenchmarkEgressOfANewPod replaces the only pod of a Service ten times. It measures from the pod's status with its address to
// the first request that has the VIP as source IP.
func BenchmarkEgressOfANewPod(b *testing.B) {
	s, ctx := connect(b)
	s.TemporaryPool(b, func(spec *v1alpha1.VIPPoolSpec) { spec.AllowEgress = true })
	s.Serve(b, "client", "http:8080")
	_, err := s.CreateService(ctx, scenario.Service("mail", scenario.IPv4Only, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationEgress: "true"}
	}))
	must(b, err)
	vips, err := s.Addresses(ctx, "mail", 1)
	must(b, err)
	server, pods := scenario.URL(s.HostAddress(b, "client", true), 8080), 0
	timeNewPod := func(b *testing.B, node string) time.Duration {
		b.Helper()
		ctx := withTimeout(b.Context(), b)
		pods++
		name := fmt.Sprint("mail-", pods)
		_, err := s.AddPod(ctx, cluster.Pod{Name: name, Namespace: scenario.Namespace, Node: node, Labels: map[string]string{"app": "mail"}})
		must(b, err)
		started := time.Now()
		_, err = s.Output(ctx, name, "sh", "-c", `until curl -s -m 0.2 $0 | grep -qwF $1; do sleep 0.02; done`, server, vips[0].String())
		took := time.Since(started)
		must(b, err)
		must(b, s.DeletePod(ctx, name))
		time.Sleep(3 * time.Second) // a move ends
		return took
	}
	for name, nodes := range map[string][]string{"same-node": {"n1"}, "other-node": {"n2", "n1"}} {
		timeNewPod(b, "n1")
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				var took []time.Duration
				for i := range 10 {
					took = append(took, timeNewPod(b, nodes[i%len(nodes)]))
				}
				reportDurations(b, took)
			}
		})
	}
}
