package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// BenchmarkFailoverOfMany sends requests to a sample of the addresses, at a slow pace. More
// requests would keep the speakers from their work, because the lab has only one processor. For
// all addresses, the benchmark records the announcements.
const (
	manySample  = 20 // at most
	sampleEvery = 500 * time.Millisecond
	manyTimeout = 500 * time.Millisecond
	manyWait    = 5 * time.Minute
)

// vipsVariable is the environment variable with the number of VIPs.
const vipsVariable = "FAIRLEAD_VIPS"

// BenchmarkFailoverOfMany lets a node with FAIRLEAD_VIPS VIPs fail. Every VIP has its own Service,
// and only one other node can take the VIPs. Fairlead and keepalived with the same number of
// addresses take turns.
//
// The figures are times without an answer for a sample of the addresses, from the first failed
// request to the next answer. A host on the LAN records the announcements: the figures named
// announced are the times from the failure to the announcement by the next holder.
func BenchmarkFailoverOfMany(b *testing.B) {
	if os.Getenv(vipsVariable) == "" {
		b.Skipf("%s is not set: run make bench-many", vipsVariable)
	}
	s, nodes := connectForFailover(b)
	vips := newManyVIPs(b, s)
	contenders := []contender{vips}
	if _, err := exec.LookPath("keepalived"); err == nil && nodes >= nodesWithKeepalived {
		s.Serve(b, failoverServer, manyListens(len(vips.addrs))...)
		contenders = append(contenders, newKeepalivedContender(b, s, len(vips.addrs), true))
	}
	for _, failure := range failures {
		b.Run("fault="+failure.name, func(b *testing.B) {
			results := runInTurn(b, contenders, failure,
				func(results *manyTally, c contender, run int) {
					results.add(b, s, c, failure, run)
				})
			for _, c := range contenders {
				if c.supports(failure) {
					b.Run(fmt.Sprintf("of=%s/addresses=%d", c, len(c.addresses())),
						results[c].report)
				}
			}
		})
	}
}

// manyTally is what clients saw of a load balancer: how long addresses of a sample did not answer,
// and when the next holder announced each address.
type manyTally struct {
	runs            int
	gaps, announced []time.Duration
}

func (t *manyTally) report(b *testing.B) {
	slices.Sort(t.announced)
	failed := slices.DeleteFunc(slices.Clone(t.gaps), func(gap time.Duration) bool {
		return gap == 0
	})
	for b.Loop() {
		reportDurations(b, t.gaps)
		b.ReportMetric(float64(t.runs), "runs")
		b.ReportMetric(float64(len(failed)), "failed")
		if len(t.announced) > 0 {
			b.ReportMetric(float64(t.announced[len(t.announced)/2].Milliseconds()),
				"announced-p50-ms")
			b.ReportMetric(float64(longest(t.announced).Milliseconds()), "announced-max-ms")
		}
	}
}

// add lets the holder fail once.
func (t *manyTally) add(
	b *testing.B, s *scenario.Scenario, c contender, failure failure, run int,
) {
	b.Helper()
	sample, all := failMany(b, s, c, failure)
	progress("%s %d, %s: longest times without an answer %v, last announcement after %v",
		failure.name, run+1, c, sample, longest(all))
	recordStrike(b, failure.name+": without an answer", longest(sample))
	recordStrike(b, failure.name+": last announcement", longest(all))
	t.runs++
	t.gaps, t.announced = append(t.gaps, sample...), append(t.announced, all...)
}

// longest returns the longest time, or 0 without any times: a holder that keeps its VIPs announces
// nothing.
func longest(times []time.Duration) time.Duration {
	return slices.Max(append(times, 0))
}

// manyVIPs are VIPs with two candidates.
type manyVIPs struct {
	*scenario.Scenario
	addrs []netip.Addr
}

func newManyVIPs(b *testing.B, s *scenario.Scenario) *manyVIPs {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), manyWait)
	defer cancel()
	s.NamedPool(b, "many", func(pool *v1alpha1.VIPPool) {
		scenario.OnNodes(failoverNodes[:1]...)(&pool.Spec)
	}, "10.87.64.0/22")
	vips := scenario.EnvNumber(b, vipsVariable, 0)
	_, err := s.AddPod(ctx, cluster.Pod{
		Name: "many", Namespace: scenario.Namespace, Node: failoverNodes[2],
		Labels: map[string]string{"app": "many"},
		Listen: manyListens(vips),
	})
	must(b, err)
	m := &manyVIPs{Scenario: s}
	b.Cleanup(func() { m.remove(b, vips) })
	group, creating := errgroup.WithContext(ctx)
	group.SetLimit(16)
	for i := range vips {
		group.Go(func() error {
			_, err := s.CreateService(creating, scenario.Service(fmt.Sprintf("many-%d", i),
				scenario.IPv4Only, manyPorts(serverPort(i, vips))))
			return err
		})
	}
	must(b, group.Wait())
	for i := range vips {
		addresses, err := s.Addresses(ctx, fmt.Sprintf("many-%d", i), 1)
		must(b, err)
		m.addrs = append(m.addrs, addresses[0])
	}
	must(b, scenario.Until(ctx, func() error { return m.checkHolder(ctx, failoverNodes[0]) }))
	must(b, s.ChangePool(ctx, "many", scenario.OnNodes(failoverNodes[:2]...)))
	must(b, scenario.Until(ctx, func() error { return m.checkProgrammed(ctx, failoverNodes[1]) }))
	return m
}

// manyPorts makes a Service cheap: the Service has no NodePorts, and all Services share a pod.
func manyPorts(port int) func(*corev1.Service) {
	return func(service *corev1.Service) {
		service.Spec.AllocateLoadBalancerNodePorts = new(bool)
		service.Spec.Selector = map[string]string{"app": "many"}
		service.Spec.Ports[0].TargetPort = intstr.FromInt32(int32(port))
	}
}

// step returns the distance between two addresses of the sample.
func step(all int) int { return (all + manySample - 1) / manySample }

// serverPort returns the port of the server for an address. Every address of the sample has its
// own port. IPVS finds the connection of an answer only by client and server, and the client may
// use one of its ports for two addresses.
func serverPort(i, all int) int { return failoverPort + i/step(all) }

func manyListens(all int) (ports []string) {
	for i := 0; i < all; i += step(all) {
		ports = append(ports, fmt.Sprintf("http:%d", serverPort(i, all)))
	}
	return ports
}

// remove removes what newManyVIPs created.
func (m *manyVIPs) remove(b *testing.B, vips int) {
	ctx, cancel := context.WithTimeout(context.Background(), manyWait)
	defer cancel()
	group, deleting := errgroup.WithContext(ctx)
	group.SetLimit(16)
	for i := range vips {
		group.Go(func() error {
			return m.Core.CoreV1().Services(scenario.Namespace).Delete(deleting,
				fmt.Sprintf("many-%d", i), metav1.DeleteOptions{})
		})
	}
	must(b, group.Wait())
	must(b, scenario.Until(ctx, func() error {
		vips, err := m.Fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{})
		if err == nil && len(vips.Items) > 0 {
			err = fmt.Errorf("%d VIPs still exist", len(vips.Items))
		}
		return err
	}))
	must(b, m.DeletePod(ctx, "many"))
}

// checkHolder returns an error unless a node holds all VIPs. It asks for one list, because
// hundreds of requests would occupy the only processor of the lab.
func (m *manyVIPs) checkHolder(ctx context.Context, node string) error {
	vips, err := m.Fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	held := 0
	for _, vip := range vips.Items {
		if addr, err := netip.ParseAddr(vip.Spec.Address); err == nil &&
			slices.Contains(m.addrs, addr) && vip.Status.Node == node {
			held++
		}
	}
	if held != len(m.addrs) {
		time.Sleep(time.Second) // a VIP in the wrong place does not move soon
		return fmt.Errorf("node %s holds %d of %d VIPs", node, held, len(m.addrs))
	}
	return nil
}

// checkProgrammed returns an error unless the IPVS of a node has all VIPs.
func (m *manyVIPs) checkProgrammed(ctx context.Context, node string) error {
	out, err := m.Output(ctx, node, "sh", "-c", scenario.InAllNamespaces("ipvsadm -Ln"))
	if servers := strings.Count(out, "TCP  10.87."); err == nil && servers != len(m.addrs) {
		time.Sleep(time.Second) // a list of a thousand VIPs occupies the only processor of the lab
		err = fmt.Errorf("IPVS of node %s has %d of %d VIPs", node, servers, len(m.addrs))
	}
	return err
}

func (*manyVIPs) String() string            { return "vip" }
func (m *manyVIPs) addresses() []netip.Addr { return m.addrs }
func (*manyVIPs) supports(failure) bool     { return true }

func (m *manyVIPs) holder(ctx context.Context, not string) (string, error) {
	node, err := m.Holder(ctx, m.addrs[0], not)
	if err == nil {
		err = scenario.Until(ctx, func() error { return m.checkHolder(ctx, node) })
	}
	return node, err
}

func (m *manyVIPs) inject(ctx context.Context, failure failure, node string) error {
	return failure.inject(ctx, m.Scenario, node)
}

func (m *manyVIPs) repair(ctx context.Context, failure failure, node string) error {
	if err := failure.repair(ctx, m.Scenario, node); err != nil {
		return err
	}
	if err := scenario.Until(ctx, func() error {
		return checkSpeaker(ctx, m.Scenario, node)
	}); err != nil {
		return err
	}
	return scenario.Until(ctx, func() error { return m.checkProgrammed(ctx, node) })
}

// failMany lets the holder fail. It returns how long the addresses of the sample did not answer,
// and when the next holder announced the addresses. Afterwards the failed node is a standby, or
// still the holder.
func failMany(
	b *testing.B, s *scenario.Scenario, c contender, failure failure,
) (sample, announced []time.Duration) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), manyWait)
	defer cancel()
	node, err := c.holder(ctx, "")
	must(b, err)
	urls := sampleURLs(c.addresses())
	probe, err := s.Probe(ctx, "client",
		cluster.ProbeOptions{Every: sampleEvery, Timeout: manyTimeout}, urls...)
	must(b, err)
	must(b, scenario.Until(ctx, func() error { return checkQuiet(probe) }))
	stop, err := s.RecordAnnouncements(ctx, "client")
	must(b, err)
	asked, injected := len(probe.Events()), time.Duration(time.Now().UnixNano())
	must(b, c.inject(ctx, failure, node))
	other := node
	if !failure.keepsHolder {
		other, err = c.holder(ctx, node)
		must(b, err)
	}
	must(b, scenario.Until(ctx, probe.Up))
	must(b, scenario.Until(ctx, func() error { return checkQuiet(probe) }))
	all, err := stop()
	must(b, err)
	for _, url := range urls {
		others := func(event cluster.ProbeEvent) bool { return event.URL != url }
		sample = append(sample, outageTime(slices.DeleteFunc(probe.Events()[asked:], others)))
	}
	_, err = probe.Stop()
	must(b, err)
	if other != node {
		announced = announcementTimes(b, s, other, c.addresses(), all, injected)
	}
	must(b, c.repair(ctx, failure, node))
	return sample, announced
}

// announcementTimes returns how long after a moment a node first announced each address.
func announcementTimes(
	b *testing.B, s *scenario.Scenario, node string, addrs []netip.Addr,
	heard []scenario.Announcement, from time.Duration,
) (after []time.Duration) {
	b.Helper()
	mac, err := s.Output(b.Context(), node, "cat", "/sys/class/net/eth0/address")
	must(b, err)
	first := map[netip.Addr]time.Duration{}
	for _, a := range heard {
		if _, known := first[a.Addr]; !known && a.MAC == strings.TrimSpace(mac) && a.At > from {
			first[a.Addr] = a.At - from
		}
	}
	for _, addr := range addrs {
		at, known := first[addr]
		if !known {
			b.Fatalf("node %s never announced %s", node, addr)
		}
		after = append(after, at)
	}
	return after
}

// sampleURLs returns the URLs of at most manySample addresses.
func sampleURLs(addrs []netip.Addr) (urls []string) {
	for i := 0; i < len(addrs); i += step(len(addrs)) {
		urls = append(urls, scenario.URL(addrs[i], 80))
	}
	return urls
}

// checkQuiet returns an error if a URL does not answer, or if a URL begins or ceases to answer
// during some requests.
func checkQuiet(probe *cluster.Probe) error {
	before := len(probe.Events())
	if err := probe.Up(); err != nil {
		return err
	}
	time.Sleep(6 * sampleEvery)
	if now := len(probe.Events()); now != before {
		return fmt.Errorf("%d URLs began or ceased to answer within %v", now-before, 6*sampleEvery)
	}
	return nil
}

// outageTime returns the time from the first failed request to the last new answer. It is 0 if no
// request failed.
func outageTime(events []cluster.ProbeEvent) time.Duration {
	var first, last int64
	for _, event := range events {
		if !event.Up && (first == 0 || event.Sent < first) {
			first = event.Sent
		}
		if event.Up {
			last = max(last, event.T)
		}
	}
	if first == 0 {
		return 0
	}
	return time.Duration(last - first)
}
