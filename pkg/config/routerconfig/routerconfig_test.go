package routerconfig

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// A node that has just gained an interface to the router still reports its old subnets, so multihop is only a guess.
func TestMultihopIsDoubtfulUntilTheNodeReportsItsSession(t *testing.T) {
	own, router := netip.MustParseAddr("192.0.2.11"), netip.MustParseAddr("203.0.113.1")
	peer := v1alpha1.BGPPeer{Spec: v1alpha1.BGPPeerSpec{LocalASN: 64512, Addresses: []v1alpha1.RouterAddress{"203.0.113.1"}}}
	peer.Name = "tor"
	reported := []model.BGPSession{{Peer: "tor", Router: router, Local: own}}
	for _, sessions := range [][]model.BGPSession{nil, reported} {
		want := sessions == nil
		node := Node{
			Name: "n1", StatusAddresses: []netip.Addr{own}, Sessions: sessions,
			Interfaces: []model.Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}},
		}
		_, warnings, err := Generate(Cluster{Peers: []v1alpha1.BGPPeer{peer}, Nodes: []Node{node}}, Options{ASN: 64513})
		warns := strings.Contains(strings.Join(warnings, "\n"), "needs multihop")
		if err != nil || warns != want {
			t.Errorf("with the sessions %v: warnings %q and error %v, want a warning: %t", sessions, warnings, err, want)
		}
	}
}

func TestFRRNeedsNoASNOnceASessionIsEstablished(t *testing.T) {
	for problem, works := range map[string]bool{"": true, "connection refused": false} {
		cluster := clusterOfOneNode("a")
		cluster.Nodes[0].Sessions = []model.BGPSession{{Peer: "a", Problem: problem}}
		if text, _, err := Generate(cluster, Options{Format: FRR, Peer: "a"}); strings.Contains(text, "\nrouter bgp\n") != works || (err == nil) != works {
			t.Errorf("%q: got %q and error %v", problem, text, err)
		}
		if _, _, err := Generate(cluster, Options{Format: BIRD, Peer: "a"}); err == nil {
			t.Errorf("%q: BIRD needs the ASN", problem)
		}
	}
}
