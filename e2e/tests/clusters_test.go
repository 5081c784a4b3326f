package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// conflictRecheck is longer than a speaker needs to ask two more times for an address of another
// host.
const conflictRecheck = 27 * time.Second

// competingCluster is one of two clusters on a LAN with the same pool.
type competingCluster struct {
	*scenario.Scenario
	name  string
	nodes []string
	macs  map[string]string // by node
	other *competingCluster
}

// startCompetingClusters starts a second cluster with two nodes beside the first. It gives both clusters a
// pool with the same two addresses.
func startCompetingClusters(t *testing.T) (addresses []netip.Addr, first, second *competingCluster) {
	t.Helper()
	s, ctx := connect(t)
	addresses = []netip.Addr{
		netip.MustParseAddr("10.87.251.1"), netip.MustParseAddr("fd87::251:1"),
	}
	beside, err := s.AddSecond(ctx, 2)
	must(t, err)
	t.Cleanup(func() { must(t, s.DeleteSecond(context.Background())) })
	other, err := scenario.New(beside)
	must(t, err)
	other.WaitsForReady = true
	first = &competingCluster{Scenario: s, name: "first"}
	second = &competingCluster{Scenario: other, name: "second"}
	first.other, second.other = second, first
	for _, r := range []*competingCluster{first, second} {
		r.nodes, err = r.Nodes(ctx)
		must(t, err)
		r.macs = map[string]string{}
		for _, node := range r.nodes {
			r.macs[node], err = r.Output(ctx, node, "cat", "/sys/class/net/eth0/address")
			must(t, err)
		}
		r.NamedPool(t, "shared", nil, "10.87.251.1/32", "fd87::251:1/128")
	}
	return addresses, first, second
}

// addPod creates a pod for a Service with the name of the cluster. Pod and Service end with the
// test.
func (r *competingCluster) addPod(t *testing.T, addresses []netip.Addr) {
	t.Helper()
	must(t, r.AddWebPods(t.Context(), r.name, r.nodes[0]))
	t.Cleanup(func() {
		r.deleteService(t, addresses)
		must(t, r.DeletePod(context.Background(), r.name+"-1"))
	})
}

// addService creates the pod and the Service of the cluster. The Service must get these addresses.
func (r *competingCluster) addService(t *testing.T, addresses []netip.Addr) {
	t.Helper()
	r.addPod(t, addresses)
	ctx := withTimeout(t.Context(), t)
	_, err := r.CreateService(ctx, scenario.Service(r.name))
	must(t, err)
	got, err := r.Addresses(ctx, r.name, len(addresses))
	must(t, err)
	if !slices.Equal(got, addresses) {
		t.Fatalf("the Service of the %s cluster has %v, want %v", r.name, got, addresses)
	}
}

// deleteService deletes the Service of the cluster if the Service exists.
func (r *competingCluster) deleteService(t *testing.T, addresses []netip.Addr) {
	t.Helper()
	ctx := withTimeout(context.Background(), t)
	err := r.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, r.name, metav1.DeleteOptions{})
	if !apierrors.IsNotFound(err) {
		must(t, err)
	}
	must(t, r.WaitUntilRemoved(ctx, addresses...))
}

// waitForHolder waits until the cluster holds an address on one node, and its pod answers. The
// nodes of the other cluster must not have the address.
func (r *competingCluster) waitForHolder(t *testing.T, addr netip.Addr) (node string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		if err := checkOneHolder(ctx, r.Scenario, addr); err != nil {
			return err
		}
		for _, node := range r.other.nodes {
			if err := checkNotBound(ctx, r.Scenario, node, addr); err != nil {
				return err
			}
		}
		return nil
	}))
	// A client that missed the announcement still asks the old node.
	must(t, scenario.Until(ctx, func() error {
		answer, err := r.Output(ctx, "client", "curl", "-s", "--max-time", "1",
			scenario.URL(addr, 80))
		if err == nil && !strings.HasPrefix(answer, r.name+"-") {
			err = fmt.Errorf("VIP %s is held by the %s cluster, but answered by %q", addr, r.name,
				answer)
		}
		return err
	}))
	node, err := r.Holder(ctx, addr, "")
	must(t, err)
	return node
}

// waitForConflict waits until the cluster leaves an address to a node of the other cluster, and
// says so in conditions, in an event and in metrics.
func (r *competingCluster) waitForConflict(t *testing.T, addr netip.Addr, node string) {
	t.Helper()
	mac := r.other.macs[node]
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		vip, err := r.VIP(ctx, addr)
		if err != nil {
			return err
		}
		held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld)
		refused := held != nil && held.Reason == v1alpha1.VIPReasonConflict &&
			strings.Contains(held.Message, mac)
		if vip.Status.Node != "" || !refused ||
			!meta.IsStatusConditionTrue(vip.Status.Conditions, v1alpha1.VIPConflict) {
			return fmt.Errorf("VIP %s of the %s cluster is held by %q: %+v", addr, r.name,
				vip.Status.Node, vip.Status.Conditions)
		}
		return nil
	}))
	waitForEvent(t, r.Scenario, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonConflict, mac)
	must(t, scenario.Until(ctx, func() error {
		for _, node := range r.nodes {
			if readMetric(t, r.Scenario, node, "fairlead_speaker_address_conflicts") > 0 {
				return nil
			}
		}
		return fmt.Errorf("no node of the %s cluster counts a conflict in its metrics", r.name)
	}))
}

// wantOnlyAnnouncer performs an action. Meanwhile, only nodes of the cluster may announce the
// addresses.
func (r *competingCluster) wantOnlyAnnouncer(t *testing.T, addresses []netip.Addr, action func()) {
	t.Helper()
	stop, err := r.RecordAnnouncements(t.Context(), "client")
	must(t, err)
	action()
	heard, err := stop()
	must(t, err)
	for _, addr := range addresses {
		count := map[string]int{}
		for _, a := range heard {
			if a.Addr == addr {
				count[a.MAC]++
			}
		}
		own := 0
		for _, mac := range r.macs {
			own += count[mac]
			delete(count, mac)
		}
		t.Logf("VIP %s was announced %d times by the %s cluster", addr, own, r.name)
		if own == 0 || len(count) > 0 {
			t.Errorf("VIP %s was announced %d times by the %s cluster, and by other hosts: %v",
				addr, own, r.name, count)
		}
	}
}

// checkNoConflict returns an error unless a VIP had a conflict and the conflict is over.
func checkNoConflict(ctx context.Context, s *scenario.Scenario, addr netip.Addr) error {
	vip, err := s.VIP(ctx, addr)
	if err == nil && !meta.IsStatusConditionFalse(vip.Status.Conditions, v1alpha1.VIPConflict) {
		err = fmt.Errorf("VIP %s still reports a conflict: %+v", addr, vip.Status.Conditions)
	}
	return err
}

// TestTwoClustersWithOnePoolDoNotFight creates a Service in both clusters. The pools of both
// clusters have only the same two addresses.
func TestTwoClustersWithOnePoolDoNotFight(t *testing.T) {
	soakOnly(t, "waits for repeated probes")
	addresses, first, second := startCompetingClusters(t)
	first.addService(t, addresses)
	retryOnStall(t, func() error {
		w := startAvailabilityWatch(t, first.Scenario, addresses)
		first.wantOnlyAnnouncer(t, addresses, func() {
			second.addService(t, addresses)
			for _, addr := range addresses {
				second.waitForConflict(t, addr, w.holders[addr])
			}
			time.Sleep(conflictRecheck)
		})
		return w.stop()
	})
	first.wantOnlyAnnouncer(t, addresses, func() {
		for _, addr := range addresses {
			node, _ := failHolder(t, first.Scenario, cluster.KillSpeaker, addr)
			must(t, first.Fault(t.Context(), cluster.StartSpeaker, node))
		}
		time.Sleep(conflictRecheck)
		for _, addr := range addresses {
			second.waitForConflict(t, addr, first.waitForHolder(t, addr))
		}
	})
	first.deleteService(t, addresses)
	second.wantOnlyAnnouncer(t, addresses, func() {
		for _, addr := range addresses {
			second.waitForHolder(t, addr)
			must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
				return checkNoConflict(t.Context(), second.Scenario, addr)
			}))
		}
	})
}

// TestAClusterThatWasGoneFindsItsAddressesTaken kills all speakers of a cluster, so that the other
// cluster takes the addresses.
func TestAClusterThatWasGoneFindsItsAddressesTaken(t *testing.T) {
	soakOnly(t, "waits for repeated probes")
	addresses, first, second := startCompetingClusters(t)
	first.addService(t, addresses)
	for _, addr := range addresses {
		node := first.waitForHolder(t, addr)
		if addr == addresses[0] {
			second.addService(t, addresses)
		}
		second.waitForConflict(t, addr, node)
	}
	for _, node := range first.nodes {
		must(t, first.Fault(t.Context(), cluster.KillSpeaker, node))
	}
	for _, addr := range addresses {
		second.waitForHolder(t, addr)
	}
	second.wantOnlyAnnouncer(t, addresses, func() {
		for _, node := range first.nodes {
			must(t, first.Fault(t.Context(), cluster.StartSpeaker, node))
		}
		for _, addr := range addresses {
			first.waitForConflict(t, addr, second.waitForHolder(t, addr))
		}
		time.Sleep(conflictRecheck)
	})
	for _, addr := range addresses {
		first.waitForConflict(t, addr, second.waitForHolder(t, addr))
	}
}

// TestTwoClustersThatWantAnAddressAtOnceAgree lets both clusters ask for an address before either
// cluster has it.
func TestTwoClustersThatWantAnAddressAtOnceAgree(t *testing.T) {
	addresses, first, second := startCompetingClusters(t)
	for _, r := range []*competingCluster{first, second} {
		r.addPod(t, addresses)
	}
	for _, r := range []*competingCluster{first, second} {
		_, err := r.CreateService(t.Context(), scenario.Service(r.name))
		must(t, err)
	}
	began := time.Now()
	for _, addr := range addresses {
		winner, node := waitForWinner(t, addr, first, second)
		t.Logf("VIP %s is held by node %s of the %s cluster after %.0f s", addr, node, winner.name,
			time.Since(began).Seconds())
		winner.other.waitForConflict(t, addr, winner.waitForHolder(t, addr))
	}
}

// waitForWinner waits until one of two clusters holds an address and the other cluster refuses it.
// Until then, the clusters may have met several times. It returns the winner and the holder.
func waitForWinner(
	t *testing.T, addr netip.Addr, first, second *competingCluster,
) (winner *competingCluster, node string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*scenario.Timeout)
	defer cancel()
	var since time.Time
	must(t, scenario.Until(ctx, func() error {
		for _, r := range []*competingCluster{first, second} {
			vip, err := r.VIP(ctx, addr)
			if err != nil {
				return err
			}
			other, err := r.other.VIP(ctx, addr)
			if err != nil {
				return err
			}
			held := meta.FindStatusCondition(other.Status.Conditions, v1alpha1.VIPHeld)
			if vip.Status.Node != "" && held != nil && held.Reason == v1alpha1.VIPReasonConflict {
				if winner != r {
					since = time.Now()
				}
				winner, node = r, vip.Status.Node
				// When the clusters meet, one may report the conflict a moment before the other one gives up, too.
				if time.Since(since) < 3*time.Second {
					return fmt.Errorf("the %s cluster has only just got VIP %s", r.name, addr)
				}
				return nil
			}
		}
		winner = nil
		return fmt.Errorf("no cluster holds VIP %s while the other cluster refuses it", addr)
	}))
	return winner, node
}
