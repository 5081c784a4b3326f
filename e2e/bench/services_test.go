package bench

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

const (
	// fewServices is the size to which BenchmarkManyServices relates its figures.
	fewServices = 10
	// servicesPool has the addresses of that benchmark, and is also the name of the pod of all its Services.
	servicesPool = "services"
	// listenTime is how long a client waits for announcements. Asking the speakers meanwhile would slow them down.
	listenTime = 4 * time.Second
)

var (
	servicesNetwork = netip.MustParsePrefix("10.87.128.0/19")
	// sharingNodes are the candidates. The pod is on the first of the failoverNodes.
	sharingNodes = failoverNodes[1:]
)

// growingCluster is a lab whose number of Services grows.
type growingCluster struct {
	*scenario.Scenario
	pod      string // its address
	services int
	// withFew has the figures for fewServices, by unit.
	withFew map[string]float64
}

// BenchmarkManyServices compares FAIRLEAD_SERVICES Services with ten (make bench-many). Two nodes share the VIPs, and lose
// their power in turn. It uses Masquerade if the kernel has IPVS, and otherwise ServiceProxy. It needs a lab of its own.
//
// Profiles of the run in docs/performance.md show these costs:
//   - Failover: the kernel needs about 0.1 s of CPU time to add 1,000 addresses, and their gratuitous ARP takes 0.14 to
//     0.2 s.
//   - CPU: renewing the lifetimes of 1,000 VIPs takes 45 % of a holder's time, the election 26 %, and the garbage
//     collector 16 %. The rates of renewals and of gratuitous ARP are fixed, because both end a split brain.
//   - Memory: each candidate keeps the objects and the plans of all VIPs. A holder has a live heap of 22 MB.
//   - Creating 2,000 Services at once takes 22 s even without Fairlead. With it, the API server and etcd take about 60
//     % of the two CPUs. The three speakers take a quarter, because each batch of changes makes them pass over all
//     VIPs.
func BenchmarkManyServices(b *testing.B) {
	s, _ := connectForFailover(b)
	many := scenario.EnvNumber(b, "FAIRLEAD_SERVICES", 2000)
	forwarding := possibleForwarding(b, s)
	s.NamedPool(b, servicesPool, func(pool *v1alpha1.VIPPool) {
		pool.Spec.Forwarding = forwarding
		scenario.OnNodes(sharingNodes...)(&pool.Spec)
	}, servicesNetwork.String())
	must(b, s.AddWebPods(b.Context(), servicesPool, failoverNodes[0]))
	pod, err := s.Core.CoreV1().Pods(scenario.Namespace).Get(b.Context(), servicesPool+"-1", metav1.GetOptions{})
	must(b, err)
	c := &growingCluster{Scenario: s, pod: pod.Status.PodIP, withFew: map[string]float64{}}
	for _, size := range []int{fewServices, many} {
		b.Run(fmt.Sprintf("kernel=%s/forwarding=%s/services=%d", kernelKind(), forwarding, size), func(b *testing.B) {
			for b.Loop() {
				c.grow(b, size)
				c.measureRest(b)
				c.measureNewServices(b)
				c.measureFailovers(b)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkServicesWithoutFairlead creates the same Services in a lab without the product (make bench-many).
func BenchmarkServicesWithoutFairlead(b *testing.B) {
	s, _ := connectForFailover(b)
	c := &growingCluster{Scenario: s, pod: "10.244.1.2"}
	for b.Loop() {
		started := time.Now()
		forEach(b, fewServices, scenario.EnvNumber(b, "FAIRLEAD_SERVICES", 2000), c.createService)
		b.ReportMetric(time.Since(started).Seconds(), "created-s")
	}
	b.ReportMetric(0, "ns/op")
}

// report reports a figure. From the second size on it adds the ratio to the first.
func (c *growingCluster) report(b *testing.B, value float64, unit string) {
	progress("%d Services: %.0f %s", c.services, value, unit)
	b.ReportMetric(value, unit)
	recordFigure(b, strings.TrimPrefix(b.Name(), "Benchmark")+": "+unit, value)
	if few, known := c.withFew[unit]; known {
		b.ReportMetric(value/few, unit+"-ratio")
	} else {
		c.withFew[unit] = value
	}
}

func serviceName(number int) string { return fmt.Sprint(servicesPool, "-", number) }

// createSlice writes the EndpointSlice of a Service, because the controller of Kubernetes writes only 20 a second.
func createSlice(ctx context.Context, s *scenario.Scenario, name string, endpoint discoveryv1.Endpoint) error {
	_, err := s.Core.DiscoveryV1().EndpointSlices(scenario.Namespace).Create(ctx, &discoveryv1.EndpointSlice{
		Name: name, Labels: map[string]string{discoveryv1.LabelServiceName: name},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(failoverPort))}},
		Endpoints:   []discoveryv1.Endpoint{endpoint},
	}, metav1.CreateOptions{})
	return err
}

func (c *growingCluster) createService(ctx context.Context, number int) error {
	name := serviceName(number)
	err := createSlice(ctx, c.Scenario, name, discoveryv1.Endpoint{Addresses: []string{c.pod}, NodeName: &failoverNodes[0]})
	if err != nil {
		return err
	}
	_, err = c.CreateService(ctx, scenario.Service(name, scenario.IPv4Only, func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationPool: servicesPool}
		service.Spec.AllocateLoadBalancerNodePorts, service.Spec.Selector = new(false), nil
	}))
	return err
}

// grow adds Services all at once, and reports what each has cost the API server.
func (c *growingCluster) grow(b *testing.B, size int) {
	before := countRequests(b, c.Scenario)
	started := time.Now()
	forEach(b, c.services, size, c.createService)
	b.ReportMetric(time.Since(started).Seconds(), "created-s")
	added := size - c.services
	c.services = size
	for len(c.boundOn(b, sharingNodes...)) < size {
		if time.Since(started) > 2*manyWait {
			b.Fatalf("the nodes do not bind %d VIPs", size)
		}
		time.Sleep(time.Second)
	}
	b.ReportMetric(time.Since(started).Seconds(), "all-bound-s")
	progress("%d VIPs are bound after %v", size, time.Since(started))
	awaitQuiet(b, c.Scenario)
	requests := countRequests(b, c.Scenario)
	for _, kind := range slices.Sorted(maps.Keys(requests)) {
		if each := (requests[kind] - before[kind]) / float64(added); each >= 0.01 && size > fewServices {
			progress("requests for each new Service: %.2f %s", each, kind)
		}
	}
}

func apiMetrics(b *testing.B, s *scenario.Scenario) string {
	text, err := s.Core.CoreV1().RESTClient().Get().AbsPath("/metrics").DoRaw(b.Context())
	must(b, err)
	return string(text)
}

var requestCount = regexp.MustCompile(`(?m)^apiserver_request_total\{code="(\d+)".*,resource="(\w+)".*,subresource="(\w*)",verb="(\w+)".*\} (\S+)$`)

// countRequests returns the requests of all clients so far, by verb, resource and status code.
func countRequests(b *testing.B, s *scenario.Scenario) map[string]float64 {
	counts := map[string]float64{}
	for _, match := range requestCount.FindAllStringSubmatch(apiMetrics(b, s), -1) {
		counts[match[4]+" "+strings.TrimSuffix(match[2]+"/"+match[3], "/")+" "+match[1]] += number(b, match[5])
	}
	return counts
}

// awaitQuiet waits until the statuses, events and holder Leases that follow a change are written.
func awaitQuiet(b *testing.B, s *scenario.Scenario) {
	const pause, writesAtRest = 3 * time.Second, 25
	revision := func() float64 {
		list, err := s.Core.CoreV1().Events(scenario.Namespace).List(b.Context(), metav1.ListOptions{Limit: 1})
		must(b, err)
		return number(b, list.ResourceVersion)
	}
	for started := time.Now(); time.Since(started) < manyWait; {
		before := revision()
		time.Sleep(pause)
		if revision()-before <= writesAtRest {
			return
		}
	}
	b.Fatalf("the API server still gets many writes after %v", manyWait)
}

// boundOn returns the VIPs in the kernels of some nodes.
func (c *growingCluster) boundOn(b *testing.B, nodes ...string) (vips []netip.Addr) {
	for _, node := range nodes {
		out, err := c.Output(b.Context(), node, "ip", "-4", "-brief", "address", "show", "eth0")
		must(b, err)
		for field := range strings.FieldsSeq(out) {
			if prefix, err := netip.ParsePrefix(field); err == nil && servicesNetwork.Contains(prefix.Addr()) {
				vips = append(vips, prefix.Addr())
			}
		}
	}
	return vips
}

// measureRest reports the means of both holders. A guest cannot count the CPU time of a process: see guestLoad.
func (c *growingCluster) measureRest(b *testing.B) {
	read := func(script, files string) float64 {
		return median(readProcesses(b, c.Scenario, "fairlead-speake", sharingNodes, script, files))
	}
	time.Sleep(calmTime)
	if kernelKind() == hostKernel {
		before := read("{ print $1 }", "task/*/schedstat")
		started := time.Now()
		time.Sleep(restTime)
		c.report(b, (read("{ print $1 }", "task/*/schedstat")-before)/1e3/time.Since(started).Seconds(), "idle-µs/s")
	} else {
		c.report(b, guestLoad(b, restTime), "idle-guest-µs/s")
	}
	c.report(b, read("/^VmRSS/ { print $2 }", "status")*1024/1e6, "MB")
}

// listenDuring returns the announcements that follow an action, and when the action began.
func (c *growingCluster) listenDuring(b *testing.B, action func() error) (heard []scenario.Announcement, began time.Duration) {
	stop, err := c.RecordAnnouncements(b.Context(), "client")
	must(b, err)
	began = time.Duration(time.Now().UnixNano())
	must(b, action())
	time.Sleep(listenTime)
	heard, err = stop()
	must(b, err)
	return heard, began
}

// measureNewServices reports the median time from the creation of one more Service to its first gratuitous ARP.
func (c *growingCluster) measureNewServices(b *testing.B) {
	var times []float64
	for range failoverRuns(b) {
		heard, began := c.listenDuring(b, func() error { return c.createService(b.Context(), c.services) })
		ctx := withTimeout(b.Context(), b)
		service, err := c.Core.CoreV1().Services(scenario.Namespace).Get(ctx, serviceName(c.services), metav1.GetOptions{})
		must(b, err)
		vip, err := netip.ParseAddr(service.Annotations[viprequest.AnnotationAllocated])
		if err != nil {
			b.Fatalf("Service %s has no address after %v: %v", service.Name, listenTime, err)
		}
		holder, err := c.Holder(ctx, vip, "")
		must(b, err)
		c.services++
		after := announcementTimes(b, c.Scenario, holder, []netip.Addr{vip}, heard, began)
		times = append(times, float64(after[0].Milliseconds()))
	}
	progress("new Services are announced after %v ms", times)
	c.report(b, median(times), "new-service-ms")
}

// measureFailovers reports the median time from a loss of power to the gratuitous ARP for the node's last VIP.
func (c *growingCluster) measureFailovers(b *testing.B) {
	var times []float64
	for run := range failoverRuns(b) {
		victim, survivor := sharingNodes[run%2], sharingNodes[1-run%2]
		c.shareVIPs(b, victim, survivor)
		vips := c.boundOn(b, victim)
		heard, began := c.listenDuring(b, func() error { return c.Fault(b.Context(), cluster.PowerOff, victim) })
		after := announcementTimes(b, c.Scenario, survivor, vips, heard, began)
		progress("%d VIPs of %s are announced from %v to %v", len(vips), victim, slices.Min(after), longest(after))
		times = append(times, float64(longest(after).Milliseconds()))
		must(b, c.Fault(b.Context(), cluster.PowerOn, victim))
		await(b, func() error { return checkSpeaker(b.Context(), c.Scenario, victim) })
	}
	c.report(b, median(times), "failover-ms")
}

// shareVIPs moves VIPs from a node until it has no more than half of them.
func (c *growingCluster) shareVIPs(b *testing.B, from, to string) {
	awaitQuiet(b, c.Scenario)
	vips := c.boundOn(b, from)
	surplus := len(vips) - c.services/2
	forEach(b, 0, surplus, func(ctx context.Context, i int) error { return c.MoveTo(ctx, vips[i], to) })
	await(b, func() error {
		if left := len(c.boundOn(b, from)); left > c.services/2 {
			return fmt.Errorf("node %s still has %d of %d VIPs", from, left, c.services)
		}
		return nil
	})
	forEach(b, 0, surplus, func(ctx context.Context, i int) error { return c.MoveTo(ctx, vips[i], "") })
	awaitQuiet(b, c.Scenario)
}
