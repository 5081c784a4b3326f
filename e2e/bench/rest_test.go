package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

const (
	// restTime is how long a benchmark watches idle programs. Their slowest regular work comes every 45 s at least.
	restTime = 45 * time.Second
	// calmTime passes before that, because new VIPs are announced more often.
	calmTime = 15 * time.Second
)

// BenchmarkSpeakersAtRest measures three idle speakers, whose Services have a pod on each node (make bench-rest).
func BenchmarkSpeakersAtRest(b *testing.B) {
	s, ctx := connect(b)
	forwarding := possibleForwarding(b, s)
	s.NamedPool(b, "rest", func(pool *v1alpha1.VIPPool) { pool.Spec.Forwarding = forwarding }, "10.87.100.1-10.87.103.254")
	must(b, s.AddWebPods(ctx, "rest", failoverNodes...))
	empty := emptyGuest(b, s)
	for _, node := range failoverNodes {
		must(b, s.Fault(ctx, cluster.StartSpeaker, node))
	}
	created := 0
	for _, services := range []int{1, 100, 1000} {
		forEach(b, created, services, func(ctx context.Context, i int) error {
			_, err := s.CreateService(ctx, scenario.Service("rest", scenario.IPv4Only,
				func(service *corev1.Service) { service.Name = fmt.Sprint("rest-", i) }))
			return err
		})
		created = services
		s.WaitForAnswer(b, "client", netip.AddrFrom4([4]byte{10, 87, byte(100 + services/256), byte(services)}), 80)
		name := fmt.Sprintf("kernel=%s/forwarding=%s/services=%d", kernelKind(), forwarding, services)
		b.Run(name, func(b *testing.B) { measureRest(b, s, "fairlead-speake", empty, failoverNodes) })
	}
}

// BenchmarkForwardingAtRest measures three idle speakers in each of the main forwarding modes. Their ten Services have a pod
// on each node (make bench-idle-modes).
func BenchmarkForwardingAtRest(b *testing.B) {
	const services = 10
	s, ctx := connect(b)
	s.NamedPool(b, "rest", func(pool *v1alpha1.VIPPool) { pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy },
		"10.87.100.1-10.87.100.100")
	must(b, s.AddWebPods(ctx, "rest", failoverNodes...))
	empty := emptyGuest(b, s)
	for _, node := range failoverNodes {
		must(b, s.Fault(ctx, cluster.StartSpeaker, node))
	}
	forEach(b, 0, services, func(ctx context.Context, i int) error {
		_, err := s.CreateService(ctx, scenario.Service("rest", scenario.IPv4Only,
			func(service *corev1.Service) { service.Name = fmt.Sprint("rest-", i) }))
		return err
	})
	// ServiceProxy comes first, because IPVS services remain for a while after a switch to that mode.
	for _, mode := range []v1alpha1.Forwarding{v1alpha1.ForwardServiceProxy, v1alpha1.ForwardMasquerade, v1alpha1.ForwardTransparent} {
		must(b, s.ChangePool(ctx, "rest", func(spec *v1alpha1.VIPPoolSpec) { spec.Forwarding = mode }))
		s.WaitForAnswer(b, "client", netip.AddrFrom4([4]byte{10, 87, 100, services}), 80)
		name := fmt.Sprintf("kernel=%s/forwarding=%s", kernelKind(), mode)
		b.Run(name, func(b *testing.B) { measureRest(b, s, "fairlead-speake", empty, failoverNodes) })
	}
}

// BenchmarkHostsAtRest measures two idle hosts of fairlead-lb, with few VIPs and with the most (make bench-rest).
func BenchmarkHostsAtRest(b *testing.B) {
	s, _ := connect(b)
	s.Serve(b, "n3", "http:80")
	server, hosts := s.HostAddress(b, "n3", true), failoverNodes[:2]
	empty := emptyGuest(b, s)
	for _, vips := range []int{2, lbyaml.MostVIPs} {
		b.Run(fmt.Sprintf("kernel=%s/vips=%d", kernelKind(), vips), func(b *testing.B) {
			file := fmt.Appendf(nil, "hosts: [%s, %s]\nvips:\n", s.HostAddress(b, "n1", true),
				s.HostAddress(b, "n2", true))
			vip := netip.MustParseAddr("10.87.128.0")
			for range vips {
				vip = vip.Next()
				file = fmt.Appendf(file,
					"- {address: %s, frontends: [{port: 80, backends: {addresses: [%s]}}]}\n", vip, server)
			}
			for _, host := range hosts {
				s.StartBalancerForTest(b, host, "/run/lb.yaml", string(file))
			}
			s.WaitForAnswer(b, "client", vip, 80)
			measureRest(b, s, "fairlead-lb", empty, hosts)
		})
	}
}

const hostKernel = "host"

func guestPIDFile() string { return filepath.Join(os.Getenv(cluster.Logs), "../state/guest/pid") }

// kernelKind says whether the nodes run on the machine's own kernel, or in a guest, whose console has a log.
func kernelKind() string {
	if _, err := os.Stat(filepath.Join(os.Getenv(cluster.Logs), "guest.log")); err != nil {
		return hostKernel
	}
	return "guest"
}

// emptyGuest kills the speakers, and returns the guestLoad without them. So it needs a lab of its own, as from beside.sh.
func emptyGuest(b *testing.B, s *scenario.Scenario) float64 {
	if os.Getenv("FAIRLEAD_STRIKES") == "" {
		b.Skip("run make bench-rest or make bench-idle-modes")
	}
	for _, node := range failoverNodes {
		must(b, s.Fault(b.Context(), cluster.KillSpeaker, node))
	}
	if kernelKind() == hostKernel {
		return 0
	}
	time.Sleep(calmTime / 3)
	return guestLoad(b, calmTime)
}

// guestLoad returns the microseconds of CPU time that the whole guest takes each second, as this machine counts
// them. The guest itself only samples by ticks, and misses or multiplies work that comes at regular times.
func guestLoad(b *testing.B, during time.Duration) float64 {
	read := func() (nanoseconds float64) {
		out, err := exec.CommandContext(b.Context(), "sh", "-ec",
			`guest=$(cat "$0"); for p in $(pgrep -s $guest); do cut -d ' ' -f 1 /proc/$p/task/*/schedstat; done`, guestPIDFile()).CombinedOutput()
		if err != nil {
			b.Fatalf("read the CPU time of the guest, which must be User-Mode Linux: %v: %s", err, out)
		}
		return sum(b, string(out))
	}
	before := read()
	time.Sleep(during)
	return (read() - before) / 1e3 / during.Seconds()
}

// measureRest reports the mean CPU time of a program on some nodes, and the most wake-ups and memory. The kernel
// keeps 15 characters of the program's name.
func measureRest(b *testing.B, s *scenario.Scenario, program string, empty float64, nodes []string) {
	read := func(script, files string) []float64 { return readProcesses(b, s, program, nodes, script, files) }
	nanoseconds := func() (total float64) {
		for _, value := range read("{ print $1 }", "task/*/schedstat") {
			total += value
		}
		return total
	}
	// load returns the microseconds that all the programs take each second.
	load := func() float64 {
		if kernelKind() != hostKernel {
			time.Sleep(time.Second) // the guest forgets the processes of the commands
			return guestLoad(b, restTime) - empty
		}
		before := nanoseconds()
		started := time.Now()
		time.Sleep(restTime)
		return (nanoseconds() - before) / 1e3 / time.Since(started).Seconds()
	}
	report := func(value float64, unit string) {
		b.ReportMetric(value, unit)
		recordFigure(b, strings.TrimPrefix(b.Name(), "Benchmark")+": "+unit, value)
	}
	time.Sleep(calmTime)
	for b.Loop() {
		before := read("/^voluntary_ctxt_switches/ { print $2 }", "task/*/status")
		started := time.Now()
		report(load()/float64(len(nodes)), "µs/s")
		wakeUps := read("/^voluntary_ctxt_switches/ { print $2 }", "task/*/status")
		for i := range wakeUps {
			wakeUps[i] -= before[i]
		}
		report(slices.Max(wakeUps)/time.Since(started).Seconds(), "wake-ups/s")
		report(slices.Max(read("/^VmRSS/ { print $2 }", "status"))*1024/1e6, "MB")
	}
	b.ReportMetric(0, "ns/op")
}

// readProcesses runs an awk script on files in /proc/PID of a program, and returns the sum of its output for each node.
func readProcesses(b *testing.B, s *scenario.Scenario, program string, nodes []string, script, files string) (values []float64) {
	for _, node := range nodes {
		out, err := s.Output(b.Context(), node, "sh", "-ec", fmt.Sprintf(
			`pids=$(pgrep --ns $$ --nslist net -x %s); for pid in $pids; do awk '%s' /proc/$pid/%s; done`, program, script, files))
		must(b, err)
		values = append(values, sum(b, out))
	}
	return values
}

// possibleForwarding returns Masquerade if the lab's kernel has IPVS.
func possibleForwarding(b *testing.B, s *scenario.Scenario) v1alpha1.Forwarding {
	if _, err := s.Output(b.Context(), "n1", "test", "-e", "/proc/net/ip_vs"); err != nil {
		return v1alpha1.ForwardServiceProxy
	}
	return v1alpha1.ForwardMasquerade
}

// sum adds the numbers of a text.
func sum(b *testing.B, text string) (total float64) {
	b.Helper()
	for field := range strings.FieldsSeq(text) {
		total += number(b, field)
	}
	return total
}

func number(b *testing.B, text string) float64 {
	b.Helper()
	value, err := strconv.ParseFloat(text, 64)
	must(b, err)
	return value
}
