package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
)

// failHolder injects faults into the holder of an address while a client sends requests. It waits
// until another node holds the address and the address answers. It returns the failed node and
// what the client saw. It also checks that two nodes do not announce the address for long.
func failHolder(
	t testing.TB, s *scenario.Scenario, fault cluster.FaultKind, addr netip.Addr,
	also ...cluster.FaultKind,
) (node string, seen cluster.ProbeSummary) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	node, err := s.Holder(ctx, addr, "")
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() { // later tests need the node, and this test has not healed it
			must(t, s.Fault(context.Background(), cluster.Heal, node))
		}
	})
	stop, err := s.RecordAnnouncements(ctx, "client")
	must(t, err)
	seen = s.ProbeDuring(t, addr, func(ctx context.Context) error {
		for _, kind := range append([]cluster.FaultKind{fault}, also...) {
			if err := s.Fault(ctx, kind, node); err != nil {
				return err
			}
		}
		_, err := s.Holder(ctx, addr, node)
		return err
	})
	announcements, err := stop()
	must(t, err)
	overlap, hosts := scenario.AnnouncementOverlap(announcements, addr)
	if hosts < 1 || overlap > election.DefaultTiming().LeaseDuration {
		t.Errorf("VIP %s was announced by %d hosts, with an overlap of %v: %v", addr, hosts,
			overlap, announcements)
	}
	t.Logf("VIP %s: longest time without an answer %.0f ms, announced by two hosts for %d ms",
		addr, seen.LongestGapMS, overlap.Milliseconds())
	return node, seen
}

// serviceWithRemotePod creates a pool for two of the nodes, and a Service whose pod runs on another
// node. So no fault of a holder reaches the pod. It returns the addresses.
func serviceWithRemotePod(t testing.TB, s *scenario.Scenario, name string) []netip.Addr {
	t.Helper()
	nodes, err := s.Nodes(withTimeout(t.Context(), t))
	must(t, err)
	s.TemporaryPool(t, scenario.OnNodes(nodes[:2]...))
	addresses := webService(t, s, name, nodes[2])
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	return addresses
}

func checkNotBound(ctx context.Context, s *scenario.Scenario, node string, addr netip.Addr) error {
	traces, err := scenario.FindKernelState(ctx, s.Cluster, node, addr)
	if err == nil && slices.Contains(traces, "address "+addr.String()) {
		err = fmt.Errorf("node %s still has address %s", node, addr)
	}
	return err
}

// TestAKilledSpeakerThatComesBackLeavesOneHolder starts a killed speaker at once. The speaker
// holds its VIPs again, or finds a successor.
func TestAKilledSpeakerThatComesBackLeavesOneHolder(t *testing.T) {
	s, ctx := connect(t)
	addr := serviceWithRemotePod(t, s, "restarted")[0]
	node, err := s.Holder(withTimeout(ctx, t), addr, "")
	must(t, err)
	must(t, s.Fault(ctx, cluster.KillSpeaker, node))
	must(t, s.Fault(ctx, cluster.StartSpeaker, node))
	time.Sleep(2 * election.DefaultTiming().LeaseDuration) // by now the kernel has removed what the first process bound
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		return checkOneHolder(ctx, s, addr)
	}))
	s.WaitForAnswer(t, "client", addr, 80)
}

// checkOneHolder returns an error if a node other than the holder has an address.
func checkOneHolder(ctx context.Context, s *scenario.Scenario, addr netip.Addr) error {
	holder, err := s.Holder(ctx, addr, "")
	if err != nil {
		return err
	}
	nodes, err := s.Nodes(ctx)
	for _, node := range nodes {
		if node != holder && err == nil {
			err = checkNotBound(ctx, s, node, addr)
		}
	}
	return err
}

// TestAnotherControllerTakesOver kills the leading controller. The other replica must release the
// addresses of a Service that was deleted meanwhile, and serve a new Service.
func TestAnotherControllerTakesOver(t *testing.T) {
	soakOnly(t, "waits for the Lease of the controller to expire")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	_, err := s.CreateService(ctx, scenario.Service("orphan"))
	must(t, err)
	addresses, err := s.Addresses(withTimeout(ctx, t), "orphan", 2)
	must(t, err)
	must(t, s.Fault(ctx, cluster.KillController, ""))
	t.Cleanup(func() { must(t, s.Fault(context.Background(), cluster.StartController, "")) })
	must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "orphan",
		metav1.DeleteOptions{}))
	must(t, s.WaitUntilRemoved(withTimeout(ctx, t), addresses...))
	for _, addr := range webService(t, s, "leaderless", "n1") {
		s.WaitForAnswer(t, "client", addr, 80)
	}
}

// TestConnectionsOutliveAnEmptiedIPVSTable empties the IPVS table, as kube-proxy does when it starts. The
// speaker fills it again, and meanwhile the kernel must not end the clients' connections.
func TestConnectionsOutliveAnEmptiedIPVSTable(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	const connections = 40
	for _, addr := range echoService(t, s, "emptied", v1alpha1.ForwardMasquerade, "n1", "n2") {
		waitForListener(t, s, addr)
		node, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		end := holdConnections(t, s, addr, connections, time.Minute)
		waitForIPVSIdle(t, s, node)
		_, err = s.Output(ctx, node, "sh", "-c", "for i in $(seq 10); do ipvsadm -C; sleep 0.4; done")
		must(t, err)
		waitForListener(t, s, addr)
		if result := end(); result.Failed > 0 {
			t.Errorf("VIP %s: %d of %d connections broke", addr, result.Failed, connections)
		}
	}
}

// waitForIPVSIdle waits until IPVS keeps the connections of removed backends: see pkg/datapath/keep_connections.go.
func waitForIPVSIdle(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		_, err := s.Output(ctx, node, "grep", "-x", "0", "/proc/sys/net/ipv4/vs/expire_nodest_conn")
		return err
	}))
}
