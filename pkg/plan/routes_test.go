package plan

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestAllNodesAnnounceAVIPByBGP(t *testing.T) {
	routed := vip("198.51.100.1", web()) // in no network of a node
	routed.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
	machines := []Machine{
		machine("n1", speaks), machine("n2", speaks, func(m *Machine) { m.Cordoned = true }),
		machine("n3", speaks, unready), machine("n4"), machine("n5", speaks, labelled(labelExclude)),
	}
	got := Candidates(routed, machines, noEndpoints)
	if diff := cmp.Diff(map[string]int{"n1": 0, "n2": 1, "n3": 2}, got.Ranks); diff != "" {
		t.Errorf("ranks (-want +got):\n%s", diff)
	}
	if len(got.Nodes) > 0 {
		t.Errorf("nodes %v may hold a VIP that nobody announces on the LAN", got.Nodes)
	}
	if excluded := slices.Sorted(maps.Keys(got.Excluded)); !slices.Equal(excluded, []string{"n2", "n3", "n4", "n5"}) {
		t.Errorf("excluded nodes %v", excluded)
	}

	both := vip("10.87.2.10", web())
	both.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP}
	if got := Candidates(both, machines, noEndpoints); !slices.Equal(got.Nodes, []string{"n1"}) || len(got.Ranks) != 3 {
		t.Errorf("a VIP in both ways: candidates %v, ranks %v", got.Nodes, got.Ranks)
	}
	if got := Candidates(vip("10.87.2.10", web()), machines, noEndpoints); got.Ranks != nil {
		t.Errorf("a VIP on the LAN has ranks %v", got.Ranks)
	}
}

func TestARoutedVIPIsOnNoInterfaceOfTheLAN(t *testing.T) {
	snapshot := Snapshot{
		VIPs: []*v1alpha1.VIP{vip("10.87.2.10", web())}, Node: "n1", Slices: noEndpoints,
		Interfaces: []model.Interface{eth0}, Routed: map[string]bool{"10.87.2.10": true},
	}
	var planner Planner
	state := planner.Node(snapshot).State
	if len(state.Routed) != 1 || len(state.Bindings) != 0 || len(state.VIPs.Servers()) != 1 {
		t.Errorf("state %+v, want a routed VIP with a server", state)
	}
	snapshot.Routed = nil
	if state := planner.Node(snapshot).State; len(state.Routed) != 0 {
		t.Errorf("the VIP is still routed: %v", state.Routed)
	}
}

func TestStatusOfABGPPeerNamesMissingSessions(t *testing.T) {
	peer := &v1alpha1.BGPPeer{ObjectMeta: metav1.ObjectMeta{Name: "fabric"}}
	peer.Spec.NodeSelector = &metav1.LabelSelector{MatchLabels: map[string]string{"rack": ""}}
	router := eth0.Prefixes[0].Addr().Next()
	machines := []Machine{
		machine("n1", labelled("rack")), machine("n2", labelled("rack")), machine("n3", labelled("rack")),
		machine("n4"), machine("n5", labelled("rack")),
	}
	sessions := map[string][]model.Session{
		"n1": {{Peer: "fabric", Router: router, Since: time.Now()}, {Peer: "other", Router: router, Problem: "x"}},
		"n2": {{Peer: "fabric", Router: router, Problem: "connection refused"}},
	}
	want := v1alpha1.BGPPeerStatus{Sessions: "1/4", Problem: "n2: no session with 10.87.0.1: connection refused; " +
		"n3, n5: the speaker has not opened a session"}
	if got := PeerStatus(peer, machines, sessions); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	peer.Spec.NodeSelector.MatchLabels["rack"] = "b"
	if got := PeerStatus(peer, machines, sessions); got.Sessions != "0/0" || !strings.Contains(got.Problem, "matches no node") {
		t.Errorf("status of a peer without nodes: %+v", got)
	}
}
