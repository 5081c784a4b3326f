package explain

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestCheckMove(t *testing.T) {
	for _, tc := range []struct {
		name, to string
		change   func(*Facts)
		refusal  string
	}{
		{name: "move to a candidate", to: "n3"},
		{name: "move to the current holder", to: "n2"},
		{
			name: "move to a cordoned node", to: "n4",
			refusal: "node n4 cannot announce 192.0.2.10, because the node is cordoned",
		},
		{
			name: "move to a node with a failed speaker", to: "n1",
			refusal: "the speaker is down",
		},
		{name: "move to a node without a speaker", to: "n5", refusal: "no speaker is running on the node"},
		{name: "move to a missing node", to: "n6", refusal: "the node does not exist"},
		{name: "move to a node whose speaker restarts", to: "n3",
			refusal: "Try again", change: func(f *Facts) {
				heartbeat := f.Heartbeats["n3"]
				heartbeat.Restarting = true
				f.Heartbeats["n3"] = heartbeat
			}},
		{name: "VIP without a holder", to: "n3", refusal: "192.0.2.10, because no node holds it",
			change: func(f *Facts) {
				delete(f.HolderLeases, "192.0.2.10")
			}},
		{name: "another move is pending", to: "n3",
			refusal: "kubectl annotate vips.fairlead.dev 192.0.2.10 fairlead.dev/move-to-",
			change: func(f *Facts) {
				f.VIPs[0].Annotations = map[string]string{v1alpha1.AnnotationMoveTo: "n4"}
			}},
		{name: "Nodes could not be read", to: "n3",
			refusal: "cannot determine the eligible nodes",
			change: func(f *Facts) {
				f.Nodes = nil
			}},
		{name: "EndpointSlices could not be read", to: "n3", refusal: "EndpointSlices",
			change: func(f *Facts) {
				f.Slices, f.VIPs[0].Spec.Frontends[0].ExternalTrafficPolicy = nil,
					corev1.ServiceExternalTrafficPolicyLocal
			}},
		{name: "no local pod for externalTrafficPolicy Local", to: "n3",
			refusal: "no ready pod of Service shop/web runs on the node",
			change: func(f *Facts) {
				f.VIPs[0].Spec.Frontends[0].ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
			}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			facts := testFacts()
			if tc.change != nil {
				tc.change(&facts)
			}
			err := New(facts).CheckMove(facts.VIPs[0], tc.to)
			if (err != nil) != (tc.refusal != "") || err != nil &&
				!strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("%v, want %q", err, tc.refusal)
			}
		})
	}
}

func TestRebalanceRespectsPoolsAndPendingMoves(t *testing.T) {
	facts := testFacts()
	for i, name := range []string{"192.0.2.11", "192.0.2.12", "192.0.2.13"} {
		vip := facts.VIPs[0].DeepCopy()
		vip.Name, vip.Spec.Address, vip.Spec.PreferredNodes = name, name, nil
		if i == 2 {
			vip.Spec.Pool = "dmz"
		}
		facts.VIPs = append(facts.VIPs, vip)
		facts.HolderLeases[name] = facts.HolderLeases["192.0.2.10"]
	}
	moves := func(pool string) (out []string) {
		t.Helper()
		all, err := New(facts).Rebalance(pool)
		if err != nil {
			t.Fatal(err)
		}
		for _, move := range all {
			out = append(out, move.VIP+" "+move.To.Node)
		}
		return out
	}
	if got := moves(""); len(got) != 2 || got[0] != "192.0.2.10 n3" {
		t.Errorf("rebalance all pools: %v", got)
	}
	if got := moves("dmz"); !slices.Equal(got, []string{"192.0.2.13 n3"}) {
		t.Errorf("rebalance one pool: %v", got)
	}
	facts.VIPs[0].Annotations = map[string]string{v1alpha1.AnnotationMoveTo: "n2"}
	if got := moves(""); len(got) != 2 || slices.Contains(got, "192.0.2.10 n3") {
		t.Errorf("rebalance with a pending move: %v", got)
	}
	if _, err := New(facts).Rebalance("lam"); err == nil ||
		!strings.Contains(err.Error(), `VIPPool "lam"`) {
		t.Errorf("rebalance a pool without VIPs: %v", err)
	}
	heartbeat := facts.Heartbeats["n3"]
	heartbeat.Restarting = true
	facts.Heartbeats["n3"] = heartbeat
	if _, err := New(facts).Rebalance(""); err == nil ||
		!strings.Contains(err.Error(), "node n3 is restarting") {
		t.Errorf("rebalance while a speaker restarts: %v", err)
	}
}
