package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// The nodes of BenchmarkRouted. The last one has the pod for which the others are entrances, and joins them later.
var (
	entrances  = []string{"n1", "n2", "n3"}
	lastNode   = "n4"
	routedPort = 9000
)

const (
	// linkLimit and requestSize let 100 requests a second through a link. So the links of three nodes are busy long
	// before the only processor of the lab.
	linkLimit, requestSize = "1mbit", "1200"
	// perNode connections keep a link busy, and wait too short a time for TCP to repeat packets.
	perNode           = 8
	routedConnections = 300
	restOfSpeakers    = 20 * time.Second
)

// routed is an address that nodes announce to the lab's router.
type routed struct {
	*scenario.Scenario
	router *scenario.Router
	vip    netip.Addr
}

// BenchmarkRouted measures an address that several nodes announce by BGP, for a client behind the router.
func BenchmarkRouted(b *testing.B) {
	s, ctx := connect(b)
	s.HostAddress(b, lastNode, true) // skips the benchmark in a smaller lab
	r := &routed{Scenario: s}
	before := r.memory(b)
	s.CreateBGPPoolAndPeer(b, func(spec *v1alpha1.BGPPeerSpec) { spec.BFD = true })
	config, err := exec.CommandContext(ctx, "../../bin/kubectl-fairlead", "router-config", "--asn", "64513").Output()
	must(b, err)
	r.router = s.StartRouterForTest(b, "router", string(config))

	r.expose(b, "far-pod", lastNode)
	b.Run("requests", r.requests)
	b.Run("power-loss", r.powerLoss)
	b.Run("memory", func(b *testing.B) {
		after := r.memory(b)
		for b.Loop() {
			b.ReportMetric(before, "MB-without-BGPPeer")
			b.ReportMetric(after, "MB-with-BGPPeer")
		}
		b.ReportMetric(0, "ns/op")
	})
	r.expose(b, "near-pods", entrances...)
	b.Run("connections", r.connections)
}

// expose creates a Service with a pod on each of some nodes.
func (r *routed) expose(b *testing.B, name string, nodes ...string) {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	for i, node := range nodes {
		_, err := r.AddPod(ctx, cluster.Pod{
			Name: fmt.Sprintf("%s-%d", name, i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": name}, Listen: []string{"http:8080", fmt.Sprintf("tcp:%d", routedPort)},
		})
		must(b, err)
	}
	_, err := r.CreateService(ctx, scenario.Service(name, scenario.IPv4Only, func(service *corev1.Service) {
		service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: "lines", Port: int32(routedPort)})
	}))
	must(b, err)
	b.Cleanup(func() {
		ctx := withTimeout(context.Background(), b)
		must(b, r.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, name, metav1.DeleteOptions{}))
		for i := range nodes {
			must(b, r.DeletePod(ctx, fmt.Sprintf("%s-%d", name, i+1)))
		}
	})
	addresses, err := r.Addresses(ctx, name, 1)
	must(b, err)
	r.vip = addresses[0]
	r.WaitForAnswer(b, "far", r.vip, 80)
}

// announceFrom lets only some nodes announce the address.
func (r *routed) announceFrom(ctx context.Context, nodes ...string) error {
	if err := r.ChangePool(ctx, "edge", scenario.OnNodes(nodes...)); err != nil {
		return err
	}
	return r.router.WaitForHops(ctx, len(nodes), r.vip)
}

// requests measures requests on open connections through one, two and three nodes. The links of these nodes are
// limited, and the pod is on another node.
func (r *routed) requests(b *testing.B) {
	ctx := withTimeout(b.Context(), b)
	for _, node := range entrances {
		_, err := r.Output(ctx, node, "tc", "qdisc", "add", "dev", "eth0", "root", "tbf", "rate", linkLimit,
			"burst", "3000", "limit", "200000")
		must(b, err)
		b.Cleanup(func() {
			_, err := r.Output(context.Background(), node, "tc", "qdisc", "del", "dev", "eth0", "root")
			must(b, err)
		})
	}
	for b.Loop() {
		var rates []float64
		for count := range entrances {
			must(b, r.announceFrom(ctx, entrances[:count+1]...))
			out, err := r.Output(ctx, "far", "lab", "load", "--measure", string(load.Request), "--connections",
				fmt.Sprint(perNode*(count+1)), "--size", requestSize, "--for", "10s", fmt.Sprintf("%s:%d", r.vip, routedPort))
			must(b, err)
			var result load.Result
			must(b, json.Unmarshal([]byte(out), &result))
			rates = append(rates, result.PerSecond)
			b.ReportMetric(result.PerSecond, fmt.Sprintf("requests/s-through-%d", count+1))
			b.ReportMetric(result.PerSecond/rates[0], fmt.Sprintf("ratio-through-%d", count+1))
		}
	}
	b.ReportMetric(0, "ns/op")
}

// powerLoss measures how long some requests fail after a node lost its power.
func (r *routed) powerLoss(b *testing.B) {
	ctx := withTimeout(b.Context(), b)
	must(b, r.announceFrom(ctx, entrances...))
	for b.Loop() {
		var failed []time.Duration
		for run := range failoverRuns(b) {
			ctx, node := withTimeout(b.Context(), b), entrances[run%len(entrances)]
			must(b, r.router.WaitForBFD(ctx, len(entrances)+1))
			probe, err := r.Probe(ctx, "far", cluster.ProbeOptions{}, scenario.URL(r.vip, 80))
			must(b, err)
			must(b, scenario.Until(ctx, probe.Up))
			must(b, r.Fault(ctx, cluster.PowerOff, node))
			must(b, r.router.WaitForHops(ctx, len(entrances)-1, r.vip))
			time.Sleep(time.Second) // long enough for a lost request to time out
			summaries, err := probe.Stop()
			must(b, err)
			failed = append(failed, time.Duration(summaries[0].FailedForMS*float64(time.Millisecond)))
			progress("%s without power: %d of %d requests failed, within %v", node, summaries[0].Failed,
				summaries[0].Sent, failed[run])
			must(b, r.Fault(ctx, cluster.PowerOn, node))
			must(b, r.router.WaitForHops(ctx, len(entrances), r.vip))
		}
		reportDurations(b, failed)
	}
}

// connections counts the open connections that break when a node is added, and when all are drained in turn.
func (r *routed) connections(b *testing.B) {
	ctx := withTimeout(b.Context(), b)
	all := append(slices.Clone(entrances), lastNode)
	must(b, r.announceFrom(ctx, all...))
	for b.Loop() {
		must(b, r.Fault(ctx, cluster.PowerOff, lastNode))
		must(b, r.router.WaitForHops(ctx, len(entrances), r.vip))
		hold := func(change func() error) (broken int) {
			end := r.HoldConnections(b, "far", netip.AddrPortFrom(r.vip, uint16(routedPort)), routedConnections,
				5*time.Minute)
			must(b, change())
			time.Sleep(3 * time.Second) // so that each connection is used again
			return end().Failed
		}
		b.ReportMetric(float64(hold(func() error {
			return errors.Join(r.Fault(ctx, cluster.PowerOn, lastNode), r.router.WaitForHops(ctx, len(all), r.vip))
		})), "broken-by-a-new-node")
		b.ReportMetric(float64(hold(func() (err error) {
			for _, node := range all {
				err = errors.Join(err, r.Cordon(ctx, node, true), r.router.WaitForHops(ctx, len(all)-1, r.vip))
				time.Sleep(2 * time.Second)
				err = errors.Join(err, r.Cordon(ctx, node, false), r.router.WaitForHops(ctx, len(all), r.vip))
				time.Sleep(2 * time.Second)
			}
			return err
		})), "broken-by-drains")
		b.ReportMetric(routedConnections, "connections")
	}
	b.ReportMetric(0, "ns/op")
}

// memory returns the greatest resident memory of a speaker that has had nothing to do for a while, in MB.
func (r *routed) memory(b *testing.B) (greatest float64) {
	b.Helper()
	time.Sleep(restOfSpeakers)
	processes, err := r.Processes(b.Context())
	must(b, err)
	for _, process := range processes {
		if strings.HasPrefix(process.Name, "fairlead-speaker") {
			greatest = max(greatest, float64(process.RSS)/(1<<20))
		}
	}
	return greatest
}
