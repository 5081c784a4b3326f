package bench

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
)

// The speakers of BenchmarkNodes. The failoverNodes and the first stand-ins are the 16 candidates. A real node and
// one more stand-in rest. All other stand-ins have no process.
const (
	calledStandIns = 13
	restingStandIn = standIn(calledStandIns)
	restingNode    = "n4"
)

// largeCluster is a lab with stand-ins.
type largeCluster struct {
	*scenario.Scenario
	standIns, services int
	forwarding         v1alpha1.Forwarding
	lastVIP            netip.Addr // of the Services that a client asks
	grown              bool
}

// BenchmarkNodes measures what speakers cost in a large cluster, and how long its clients wait beside a cluster of
// three nodes (make bench-nodes). Memory is that of real speakers. Processor time is that of stand-ins, because the
// lab's guest is slow. The figures that begin with "guest" are the processor time of the real speakers nevertheless.
func BenchmarkNodes(b *testing.B) {
	if os.Getenv("FAIRLEAD_STANDIN") == "" {
		b.Skip("run make bench-nodes")
	}
	s, ctx := connect(b)
	c := &largeCluster{
		Scenario: s, lastVIP: netip.MustParseAddr("10.87.100.0"),
		standIns: scenario.EnvNumber(b, "FAIRLEAD_NODES", 1000), services: scenario.EnvNumber(b, "FAIRLEAD_SERVICES", 1000),
		forwarding: v1alpha1.Forwarding(cmp.Or(os.Getenv("FAIRLEAD_FORWARDING"), string(v1alpha1.ForwardMasquerade))),
	}
	if c.standIns <= 2*calledStandIns || c.standIns > mostStandIns {
		b.Fatalf("FAIRLEAD_NODES is %d, want %d to %d", c.standIns, 2*calledStandIns+1, mostStandIns)
	}
	must(b, s.Cordon(ctx, restingNode, true))
	must(b, s.AddWebPods(ctx, "first", restingNode))
	// Stand-ins cannot answer a client, so the Services that are asked have a pool of their own.
	s.NamedPool(b, "asked", func(pool *v1alpha1.VIPPool) { scenario.OnNodes(failoverNodes...)(&pool.Spec) }, "10.87.100.0/24")
	fewFirst, fewFailover := c.firstAnswers(b), c.failovers(b)

	c.grow(b)
	name := fmt.Sprintf("nodes=%d/", c.standIns)
	b.Run(name+"at-rest", c.measureRest)
	b.Run(name+"changed-node", c.measureChangedNode)
	b.Run(name+"first-answer", func(b *testing.B) { reportRatio(b, fewFirst, c.firstAnswers) })
	b.Run(name+"failover", func(b *testing.B) { reportRatio(b, fewFailover, c.failovers) })
}

// grow adds the stand-ins and their Services.
func (c *largeCluster) grow(b *testing.B) {
	started, ctx := time.Now(), b.Context()
	c.addNodes(b)
	for i := range standIn(calledStandIns) {
		i.start(b)
	}
	await(b, func() error { return c.checkCalm(b, calledStandIns) })
	progress("%d stand-ins are there after %.0f s", c.standIns, time.Since(started).Seconds())

	// The pool admits all nodes. By its preference the roster calls no stand-in without a process.
	c.NamedPool(b, "filler", func(pool *v1alpha1.VIPPool) {
		pool.Spec.AutoAssign, pool.Spec.Forwarding = new(false), c.forwarding
		pool.Spec.PreferredNodes = []v1alpha1.PreferredNodes{{Weight: 1, NodeSelector: metav1.LabelSelector{
			MatchLabels: map[string]string{labelRuns: "true"},
		}}}
	}, "10.87.64.0/19")
	fill := func(ctx context.Context, i int) error { return createFiller(ctx, c.Scenario, "filler", i, c.standIns) }
	must(b, fill(ctx, 0)) // only a pool with a VIP calls nodes
	await(b, func() error { return c.checkRoster(ctx) })
	forEach(b, 1, c.services, fill)
	await(b, func() error { return c.checkHolders(ctx) })

	// Both resting speakers start in the large cluster.
	must(b, c.Fault(ctx, cluster.KillSpeaker, restingNode))
	must(b, c.Fault(ctx, cluster.StartSpeaker, restingNode))
	restingStandIn.start(b)
	playKubelets(b, c.Scenario, c.standIns)
	c.grown = true
	c.awaitCalm(b)
	await(b, func() error { return c.checkHolders(ctx) })
	progress("%d Services are there after %.0f s", c.services, time.Since(started).Seconds())
}

// labelRuns marks the nodes that shall be the candidates.
const labelRuns = "example.com/runs"

// addNodes creates the Nodes and the heartbeats of the stand-ins.
func (c *largeCluster) addNodes(b *testing.B) {
	connectStandIns(b, c.Scenario)
	for i, node := range failoverNodes {
		c.label(b, node, corev1.LabelTopologyZone, zone(i))
		c.label(b, node, labelRuns, "true")
	}
	var resting *coordinationv1.Lease
	await(b, func() (err error) {
		resting, err = c.Heartbeat(b.Context(), restingNode)
		if err == nil && resting.Spec.HolderIdentity != nil {
			err = fmt.Errorf("the speaker of %s does not rest", restingNode)
		}
		return err
	})
	forEach(b, 0, c.standIns, func(ctx context.Context, i int) error {
		node := standIn(i).node()
		node.Labels[labelRuns] = strconv.FormatBool(i < calledStandIns)
		lease, err := standIn(i).heartbeat(resting, c.forwarding != v1alpha1.ForwardMasquerade)
		if err != nil {
			return err
		}
		_, errNode := c.Core.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{})
		_, errLease := c.Core.CoordinationV1().Leases(scenario.SystemNamespace).Create(ctx, lease, metav1.CreateOptions{})
		return errors.Join(errNode, errLease)
	})
}

// await waits for a condition that is too costly for scenario.Until to check all the time.
func await(b *testing.B, check func() error) {
	b.Helper()
	must(b, scenario.Until(withTimeout(b.Context(), b), func() error {
		err := check()
		if err != nil {
			time.Sleep(500 * time.Millisecond)
		}
		return err
	}))
}

// checkRoster returns nil if exactly the candidates take part.
func (c *largeCluster) checkRoster(ctx context.Context) error {
	lease, err := c.Core.CoordinationV1().Leases(scenario.SystemNamespace).Get(ctx, election.ActiveListName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	want := slices.Concat(failoverNodes, kinds()["candidate"])
	var have []string
	for node, member := range cmp.Or(election.ReadActiveList(lease), &election.ActiveList{}).Members {
		if member.OnActiveList != member.SpeakerAlive {
			return fmt.Errorf("node %s comes or goes: %+v", node, member)
		} else if member.OnActiveList {
			have = append(have, node)
		}
	}
	slices.Sort(have)
	if !slices.Equal(have, want) {
		return fmt.Errorf("the roster calls %v, want %v", have, want)
	}
	return nil
}

// checkHolders returns nil if each VIP has a holder, and each called stand-in holds one. Only holders renew their
// heartbeats every second, so it asks for a move to a stand-in without a VIP.
func (c *largeCluster) checkHolders(ctx context.Context) error {
	vips, err := c.Fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	held := slices.DeleteFunc(vips.Items, func(vip v1alpha1.VIP) bool { return vip.Status.Node == "" || vip.Spec.Pool != "filler" })
	if len(held) != c.services {
		return fmt.Errorf("%d of %d VIPs have a holder", len(held), c.services)
	}
	for i, node := range kinds()["candidate"] {
		if !slices.ContainsFunc(held, func(vip v1alpha1.VIP) bool { return vip.Status.Node == node }) {
			err = errors.Join(err, fmt.Errorf("%s holds no VIP", node), c.MoveTo(ctx, netip.MustParseAddr(held[i].Spec.Address), node))
		}
	}
	return err
}

// awaitCalm waits until the roster is right, and all speakers have little to do.
func (c *largeCluster) awaitCalm(b *testing.B) {
	b.Helper()
	await(b, func() error { return errors.Join(c.checkCalm(b, restingStandIn+1), c.checkRoster(b.Context())) })
}

// checkCalm watches the real speakers and the first stand-ins for a moment.
func (c *largeCluster) checkCalm(b *testing.B, running standIn) error {
	before, err := c.sample(b, running)
	if err != nil {
		return err
	}
	time.Sleep(2 * time.Second)
	after, err := c.sample(b, running)
	for node := range after {
		grew := func(metric string) float64 { return after[node][metric] - before[node][metric] }
		if before[node][reconciles] == 0 || grew(reconciles) > 2 || grew(reconcileSeconds) > 0.5 {
			return fmt.Errorf("the speaker of %s is busy", node)
		}
	}
	return err
}

func (c *largeCluster) label(b *testing.B, node, key, value string) {
	b.Helper()
	_, err := c.Core.CoreV1().Nodes().Patch(b.Context(), node, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"labels":{%q:%q}}}`, key, value), metav1.PatchOptions{})
	must(b, err)
}

// Metrics of speakers and stand-ins. sampledAt is the time of a sample in seconds.
const (
	processorSeconds, residentBytes = "process_cpu_seconds_total", "process_resident_memory_bytes"
	leaseBytes, otherBytes          = "standin_lease_bytes_total", "standin_other_bytes_total"
	reconciles                      = "fairlead_speaker_reconcile_seconds_count"
	reconcileSeconds                = "fairlead_speaker_reconcile_seconds_sum"
	sampledAt                       = "at"
)

// samples has the metrics without labels of each node.
type samples map[string]map[string]float64

var withoutProxy = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}

// sample reads the metrics of the real speakers and the first stand-ins.
func (c *largeCluster) sample(b *testing.B, running standIn) (samples, error) {
	addresses, all := map[string]netip.Addr{}, samples{}
	for _, node := range append(slices.Clone(failoverNodes), restingNode) {
		addresses[node] = c.HostAddress(b, node, true)
	}
	for i := range running {
		addresses[i.String()] = i.address()
	}
	for node, address := range addresses {
		answer, err := withoutProxy.Get(scenario.URL(address, 7473) + "metrics")
		if err != nil {
			return nil, err
		}
		all[node] = map[string]float64{sampledAt: float64(time.Now().UnixMilli()) / 1000}
		for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
			name, text, _ := strings.Cut(lines.Text(), " ")
			if value, err := strconv.ParseFloat(text, 64); err == nil {
				all[node][name] = value
			}
		}
		answer.Body.Close()
	}
	return all, nil
}

// usage is what the speakers had used before and after some time.
type usage struct{ before, after samples }

func (c *largeCluster) during(b *testing.B, action func()) (u usage) {
	b.Helper()
	var err error
	u.before, err = c.sample(b, restingStandIn+1)
	must(b, err)
	action()
	u.after, err = c.sample(b, restingStandIn+1)
	must(b, err)
	must(b, c.checkRoster(b.Context()))
	b.ReportMetric(0, "ns/op")
	return u
}

// more returns by how much a metric grew, on average over some nodes.
func (u usage) more(metric string, nodes ...string) (sum float64) {
	for _, node := range nodes {
		sum += u.after[node][metric] - u.before[node][metric]
	}
	return sum / float64(len(nodes))
}

func (u usage) rate(metric string, nodes ...string) float64 {
	return u.more(metric, nodes...) / u.more(sampledAt, nodes...)
}

// megabytes returns the most memory that one of the nodes had.
func (u usage) megabytes(nodes ...string) (most float64) {
	for _, node := range nodes {
		most = max(most, u.before[node][residentBytes], u.after[node][residentBytes])
	}
	return most / 1e6
}

// kinds returns the nodes for each kind of speaker. The first node by name makes the roster.
func kinds() map[string][]string {
	all := map[string][]string{
		"resting": {restingStandIn.String()}, "guest-resting": {restingNode},
		"guest-leader": failoverNodes[:1], "guest-candidate": failoverNodes[1:],
	}
	for i := range standIn(calledStandIns) {
		all["candidate"] = append(all["candidate"], i.String())
	}
	return all
}

// measureRest watches the speakers while only the kubelets write.
func (c *largeCluster) measureRest(b *testing.B) {
	for b.Loop() {
		u, of := c.during(b, func() { time.Sleep(restTime) }), kinds()
		for kind, nodes := range of {
			b.ReportMetric(100*u.rate(processorSeconds, nodes...), kind+"-%")
		}
		b.ReportMetric(u.megabytes(restingNode), "resting-MB")
		b.ReportMetric(u.megabytes(failoverNodes...), "candidate-MB")
		b.ReportMetric(c.controllerMegabytes(b), "controller-MB")
		called := calledStandIns + len(failoverNodes)
		resting := c.standIns - calledStandIns + 1
		b.ReportMetric((float64(called)*u.rate(leaseBytes, of["candidate"]...)+
			float64(resting)*u.rate(leaseBytes, of["resting"]...))/1e3, "all-leases-kB/s")
		b.ReportMetric(u.rate(leaseBytes, of["resting"]...)/1e3, "resting-leases-kB/s")
		b.ReportMetric(u.rate(otherBytes, of["resting"]...)/1e3, "resting-others-kB/s")
	}
}

func (c *largeCluster) controllerMegabytes(b *testing.B) (most float64) {
	processes, err := c.Processes(b.Context())
	must(b, err)
	for _, process := range processes {
		if strings.HasPrefix(process.Name, "fairlead-controller") {
			most = max(most, float64(process.RSS)/1e6)
		}
	}
	return most
}

// measureChangedNode reports the processor time for a new label on a Node, with that of a second at rest.
func (c *largeCluster) measureChangedNode(b *testing.B) {
	const changes = 10
	for b.Loop() {
		u := c.during(b, func() {
			for i := range changes {
				c.label(b, standIn(c.standIns-1-i).String(), "example.com/changed", "true")
				time.Sleep(time.Second)
			}
		})
		for kind, nodes := range kinds() {
			b.ReportMetric(1000*u.more(processorSeconds, nodes...)/changes, kind+"-ms")
		}
	}
}
