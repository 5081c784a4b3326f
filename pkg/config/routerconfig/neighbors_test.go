package routerconfig

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// clusterOfOneNode has the BGPPeers a and b. Each selects the node if the node has a label with the BGPPeer's name.
func clusterOfOneNode(labels ...string) Cluster {
	node := Node{Name: "n1", Labels: map[string]string{}, StatusAddresses: []netip.Addr{netip.MustParseAddr("192.0.2.11")}}
	for _, label := range labels {
		node.Labels[label] = "true"
	}
	cluster := Cluster{Nodes: []Node{node}}
	for _, name := range []string{"a", "b"} {
		cluster.Peers = append(cluster.Peers, v1alpha1.BGPPeer{
			Name: name,
			Spec: v1alpha1.BGPPeerSpec{
				LocalASN: 64512, NodeSelector: &metav1.LabelSelector{MatchLabels: map[string]string{name: "true"}},
			},
		})
	}
	return cluster
}

func TestANodeOfTwoBGPPeersIsOneNeighbor(t *testing.T) {
	for _, format := range []Format{FRR, BIRD} {
		text, warnings, err := Generate(clusterOfOneNode("a", "b"), Options{Format: format, ASN: 64513})
		if err != nil || strings.Count(text, "neighbor 192.0.2.11") != 1 {
			t.Errorf("%s: got error %v, want the neighbor once in\n%s", format, err, text)
		}
		if len(warnings) != 1 || !strings.Contains(warnings[0], "BGPPeers a and b both select node n1") {
			t.Errorf("%s: the warnings are %q", format, warnings)
		}
		_, warnings, err = Generate(clusterOfOneNode("a", "b"), Options{Format: format, ASN: 64513, Peer: "b"})
		if err != nil || len(warnings) > 0 {
			t.Errorf("%s: got error %v and warnings %q for one BGPPeer", format, err, warnings)
		}
	}
}

func TestANeighborLeavesItsPeerGroupBeforeItJoinsAnother(t *testing.T) {
	const remove, add = "no neighbor 192.0.2.11; ", "neighbor 192.0.2.11 peer-group fairlead-"
	neighborLines := regexp.MustCompile(`(no )?neighbor 192\.0\.2\.11.*`)
	for name, test := range map[string]struct{ group, label, only, want, warning string }{
		"it stays":                       {group: "fairlead-a", label: "a", want: add + "a"},
		"to a later BGPPeer":             {group: "fairlead-a", label: "b", want: remove + add + "b"},
		"to an earlier BGPPeer":          {group: "fairlead-b", label: "a", want: remove + add + "a"},
		"from a deleted BGPPeer":         {group: "fairlead-old", label: "a", want: remove + add + "a"},
		"only the new BGPPeer is listed": {group: "fairlead-a", label: "b", only: "b", want: remove + add + "b"},
		"the user's group is kept":       {group: "calico", label: "a", want: add + "a", warning: "already in peer group calico"},
	} {
		running := "router bgp 64513\n neighbor 192.0.2.11 peer-group " + test.group + "\nexit\n"
		text, warnings, err := Generate(clusterOfOneNode(test.label), Options{ASN: 64513, Peer: test.only, Running: running})
		if got := strings.Join(neighborLines.FindAllString(text, -1), "; "); err != nil || got != test.want {
			t.Errorf("%s: got %q and error %v, want %q", name, got, err, test.want)
		}
		if got := strings.Join(warnings, "\n"); (got == "") != (test.warning == "") || !strings.Contains(got, test.warning) {
			t.Errorf("%s: got the warnings %q, want %q", name, got, test.warning)
		}
	}
}
