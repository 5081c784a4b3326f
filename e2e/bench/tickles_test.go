package bench

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
)

// BenchmarkTickles moves a VIP with many clients that only wait, while another client sends requests. Clients and
// servers are two programs each, because some machines limit a process to 20,000 open files.
func BenchmarkTickles(b *testing.B) {
	s, ctx := scenario.Connect(b)
	forwarding, mode := forwardingForKernel(b, s)
	s.TemporaryPool(b, func(spec *v1alpha1.VIPPoolSpec) { spec.Forwarding = forwarding })
	scenario.Must(b, s.AddWebPods(ctx, "news", "n3", "n3"))
	for _, pod := range []string{"news-1", "news-2"} {
		b.Cleanup(func() { scenario.Must(b, s.DeletePod(context.Background(), pod)) })
		s.Publisher(b, pod)
	}
	_, err := s.CreateService(ctx, scenario.Service("news", scenario.IPv4Only, scenario.ForSubscribers))
	scenario.Must(b, err)
	b.Cleanup(func() {
		scenario.Must(b, s.Core.CoreV1().Services(scenario.Namespace).Delete(context.Background(), "news", metav1.DeleteOptions{}))
	})
	addresses, err := s.AddressesIn(ctx, mode, "news", 1)
	scenario.Must(b, err)
	vip := addresses[0]
	s.WaitForAnswer(b, "far", vip, 80)
	scenario.Must(b, s.Move(ctx, vip, "n1"))
	first, second := s.Subscribe(b, "client", 10_000, vip), s.Subscribe(b, "client", 10_000, vip)

	ctx = scenario.WithTimeout(b.Context(), b)
	probe, err := s.Probe(ctx, "far", cluster.ProbeOptions{Every: 20 * time.Millisecond, Timeout: time.Second}, scenario.URL(vip, 80))
	scenario.Must(b, err)
	scenario.Must(b, scenario.Until(ctx, probe.Up))
	time.Sleep(5 * time.Second) // until the clients' programs are idle
	separateFromClients(b, s, "n1")
	before := speakerPeakMiB(b, s, "n1")
	moved := time.Now()
	scenario.Must(b, s.MoveTo(ctx, vip, "n2"))
	deadline := moved.Add(20 * time.Second)
	if forwarding == v1alpha1.ForwardServiceProxy {
		deadline = deadline.Add(tickle.SlowReplies)
	}
	one, other := first(deadline)[vip], second(deadline)[vip]
	requests, err := probe.Stop()
	scenario.Must(b, err)

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(one.Reset+other.Reset), "reset")
	b.ReportMetric(float64(one.Hung+other.Hung), "hung")
	b.ReportMetric(max(one.LastReset.Sub(moved), other.LastReset.Sub(moved)).Seconds(), "last-reset-s")
	b.ReportMetric(float64(requests[0].Sent), "requests")
	b.ReportMetric(float64(requests[0].Failed), "failed-requests")
	b.ReportMetric(before, "peak-MiB-before")
	b.ReportMetric(speakerPeakMiB(b, s, "n1"), "peak-MiB")
}

// forwardingForKernel returns the default if the nodes have IPVS.
func forwardingForKernel(b *testing.B, s *scenario.Scenario) (v1alpha1.Forwarding, corev1.LoadBalancerIPMode) {
	if _, err := s.Output(b.Context(), "n1", "test", "-e", "/proc/net/ip_vs"); err != nil {
		return v1alpha1.ForwardServiceProxy, corev1.LoadBalancerIPModeVIP
	}
	return v1alpha1.ForwardMasquerade, corev1.LoadBalancerIPModeProxy
}

// separateFromClients keeps the programs of the host "client" off the CPU of a speaker, as on a machine of their own. Linux would
// wake them on the CPU that has sent the tickle. That CPU still does the work of all kernels on the packet's way.
func separateFromClients(b *testing.B, s *scenario.Scenario, node string) {
	if runtime.NumCPU() < 2 {
		return
	}
	const script = `taskset -apc 0 $0 && pgrep --ns $$ --nslist net -x lab | xargs -n 1 taskset -apc 1`
	_, err := s.Output(b.Context(), "client", "sh", "-c", script, fmt.Sprint(speakerPID(b, s, node)))
	scenario.Must(b, err)
}

func speakerPID(b *testing.B, s *scenario.Scenario, node string) int {
	processes, err := s.Processes(b.Context())
	scenario.Must(b, err)
	i := slices.IndexFunc(processes, func(p cluster.Process) bool { return p.Name == "fairlead-speaker-"+node })
	return processes[i].PID
}

// speakerPeakMiB returns the most resident memory that a speaker has had.
func speakerPeakMiB(b *testing.B, s *scenario.Scenario, node string) float64 {
	line, err := s.Output(b.Context(), node, "grep", "VmHWM", fmt.Sprintf("/proc/%d/status", speakerPID(b, s, node)))
	scenario.Must(b, err)
	var kiB float64
	_, err = fmt.Sscanf(line, "VmHWM: %f", &kiB)
	scenario.Must(b, err)
	return kiB / 1024
}
