package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// routerASN is the AS number of the lab's router.
const routerASN = 64513

// routerConfig returns what kubectl fairlead router-config prints for the lab's router.
func routerConfig(t *testing.T) string { return routerConfigForASN(t, routerASN) }

// routerConfigForASN returns the configuration of a router with an AS number.
func routerConfigForASN(t *testing.T, asn int) string {
	t.Helper()
	out, _, err := runPlugin(t.Context(), t, "router-config", "--asn", fmt.Sprint(asn))
	must(t, err)
	return out
}

// waitForSessions waits until the status of a BGPPeer counts sessions, such as "3/3". A part of the
// problem may be given.
func waitForSessions(t *testing.T, s *scenario.Scenario, peer, sessions, problem string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		found, err := s.Fairlead.FairleadV1alpha1().BGPPeers().Get(ctx, peer, metav1.GetOptions{})
		if err == nil && (found.Status.Sessions != sessions ||
			!strings.Contains(found.Status.Problem, problem)) {
			err = fmt.Errorf("the status of BGPPeer %s is %+v, want %s and %q", peer, found.Status,
				sessions, problem)
		}
		return err
	}))
}

// waitForBFD waits until the status of a BGPPeer counts sessions of BFD.
func waitForBFD(t *testing.T, s *scenario.Scenario, peer, sessions string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		found, err := s.Fairlead.FairleadV1alpha1().BGPPeers().Get(ctx, peer, metav1.GetOptions{})
		if err == nil && found.Status.BFD != sessions {
			err = fmt.Errorf("the status of BGPPeer %s is %+v, want BFD %s", peer, found.Status, sessions)
		}
		return err
	}))
}

// TestOneAddressThroughAllNodes follows docs/tasks/bgp.md: two objects, and the configuration that the
// plugin prints for the router.
func TestOneAddressThroughAllNodes(t *testing.T) {
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	addresses := webService(t, s, "edge", "n1", "n2", "n3")
	waitForSessions(t, s, "fabric", "3/3", "")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, addresses...))
	for _, addr := range addresses {
		for _, client := range []string{"far", "n1", "edge-2"} {
			s.WaitForAnswer(t, client, addr, 80)
		}
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			vip, err := s.VIP(ctx, addr)
			if err == nil && vip.Status.Node != v1alpha1.BGPNode {
				err = fmt.Errorf("the status of %s names node %q", addr, vip.Status.Node)
			}
			return err
		}))
		wantTrafficViaEachNode(t, s, addr, "n1", "n2", "n3")
	}
	claims, err := s.HolderLeases(ctx)
	must(t, err)
	for _, claim := range claims {
		t.Errorf("there is a holder Lease %s for an address that all nodes announce", claim)
	}
}

// wantTrafficViaEachNode sends 60 requests to an address. Some must enter through each node.
func wantTrafficViaEachNode(t *testing.T, s *scenario.Scenario, addr netip.Addr, nodes ...string) {
	t.Helper()
	entered, err := s.CountByEntryNode(withTimeout(t.Context(), t), addr, nodes, func() error {
		for range 60 {
			s.WaitForAnswer(t, "far", addr, 80)
		}
		return nil
	})
	must(t, err)
	for _, node := range nodes {
		if entered[node] == 0 {
			t.Errorf("connections to %s entered through %v, want some through each node", addr, entered)
		}
	}
}
