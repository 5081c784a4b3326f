package speaker

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// mistyped returns a BGPPeer with another AS number, which is younger than those of bgpPeer.
func mistyped(name string, addresses ...v1alpha1.RouterAddress) *v1alpha1.BGPPeer {
	peer := bgpPeer(name, addresses...)
	peer.Spec.LocalASN, peer.CreationTimestamp = 64521, metav1.Now()
	return peer
}

func wantSession(t *testing.T, r *routing, winner, loser string) {
	t.Helper()
	if len(r.peers) != 1 || r.peers[0].LocalASN != 64512 || len(r.failedSessions) != 1 || r.failedSessions[0].Peer != loser ||
		!strings.Contains(r.failedSessions[0].Problem, "BGPPeer "+winner+" already asks") {
		t.Errorf("sessions %+v and faults %+v, want the session of %s", r.peers, r.failedSessions, winner)
	}
}

func TestAYoungerBGPPeerDisplacesNoOlderOne(t *testing.T) {
	for _, spelling := range []v1alpha1.RouterAddress{"10.87.254.1", "::ffff:10.87.254.1"} {
		r, _, _ := testRouting(mistyped("core", spelling), bgpPeer("fabric", "10.87.254.1"))
		wantSession(t, r, "fabric", "core")
	}
}

// TestAnEstablishedSessionStays is for an older BGPPeer that changes, and for a file, which has no ages.
func TestAnEstablishedSessionStays(t *testing.T) {
	working, earlier := bgpPeer("fabric", "10.87.254.1"), mistyped("core", "10.87.254.1")
	earlier.CreationTimestamp = working.CreationTimestamp
	r, router, _ := testRouting(working)
	router.sessions = []bgp.Session{{Router: router1}}
	r.bgp.Peers = &fakePeers{[]*v1alpha1.BGPPeer{earlier, working}}
	r.findPeers([]plan.NodeInfo{thisNode}, rack, nil)
	wantSession(t, r, "fabric", "core")
}

func TestAYoungerBGPPeerInAnotherNetworkChangesNoAddress(t *testing.T) {
	r, _, _ := testRouting(bgpPeer("fabric", "10.87.254.1"))
	before := r.node
	interfaces := append([]model.Interface{{Name: "eth1", Prefixes: []netip.Prefix{netip.MustParsePrefix("172.16.0.0/24")}}}, rack...)
	r.bgp.Peers = &fakePeers{[]*v1alpha1.BGPPeer{mistyped("core", "172.16.0.254"), bgpPeer("fabric", "10.87.254.1")}}
	r.findPeers([]plan.NodeInfo{thisNode}, interfaces, thisNode.Addresses)
	if r.node.ID != before.ID ||
		r.node.IPv4 != before.IPv4 || r.node.IPv6 != before.IPv6 {
		t.Errorf("the node is %+v, and was %+v", r.node, before)
	}
	r.bgp.Peers = &fakePeers{[]*v1alpha1.BGPPeer{mistyped("core", "172.16.0.254")}}
	r.findPeers([]plan.NodeInfo{thisNode}, interfaces, thisNode.Addresses)
	if r.node.ID != before.ID {
		t.Errorf("the identifier changed to %s, which ends all sessions", r.node.ID)
	}
}

func TestAnInvalidRouterFailsAlone(t *testing.T) {
	r, _, _ := testRouting(bgpPeer("fabric", ":::", "10.87.254.1"))
	if len(r.peers) != 1 || len(r.failedSessions) != 1 || !strings.Contains(r.failedSessions[0].Problem, `":::" is not an IP address`) {
		t.Errorf("sessions %+v, faults %+v", r.peers, r.failedSessions)
	}
}

func TestWithheldRoutesArePublishedAndDelayNoOther(t *testing.T) {
	for _, count := range []int{1, publishedWithheld + 1} {
		r, router, _ := testRouting(bgpPeer("fabric", "10.87.254.1"))
		vips, unplaced := []*v1alpha1.VIP{routedVIP(vip4)}, model.Failures{}
		for addr := vip6; len(unplaced) < count; addr = addr.Next() {
			vips, unplaced[addr] = append(vips, routedVIP(addr)), errors.New("IPv6 is disabled")
		}
		slices.SortFunc(vips, func(a, b *v1alpha1.VIP) int { return strings.Compare(a.Name, b.Name) })
		planAll(r, vips...)
		four, six := &r.table.rows[0], &r.table.rows[1]
		four.routed = true
		r.fillBlocked(datapath.Outcome{RoutedFailures: unplaced})
		r.announce(t.Context(), 0)
		if len(router.routes) != 1 {
			t.Errorf("routes %v, want the one for IPv4 at once", router.routes)
		}
		r.table.commit(func(*row) {})
		info := election.Info{WithheldRoutes: withheldOf(r.table.published()), Sessions: []model.BGPSession{{Router: router1}}}
		speakers := map[string]election.Info{"n1": info}
		if got := bgpVerdict(six, reason.Finding{}, speakers).String(); len(info.WithheldRoutes) != 1 ||
			bgpVerdict(four, reason.Finding{}, speakers).Reason != reason.Routed || got != "no node announces it: n1: IPv6 is disabled" {
			t.Errorf("of %d routes: withheld %v, problem %q", count, info.WithheldRoutes, got)
		}
	}
}

func TestAddressesOfRoutersAndNetworksAreRefused(t *testing.T) {
	nodeInfo := thisNode
	nodeInfo.Own, nodeInfo.Gateways = nodeInfo.Addresses, []netip.Addr{router2}
	lan, both := []v1alpha1.Announcement(nil), []v1alpha1.Announcement{v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP}
	for _, test := range []struct {
		address      string
		ways         []v1alpha1.Announcement
		port         int32 // 0: all ports are open
		listed       bool  // as by fairlead-lb
		owner, about string
	}{
		{"10.87.254.1", both, 80, false, "a router of BGPPeer fabric", ""},
		{"10.87.254.1", lan, 0, true, "a router of BGPPeer fabric", ""},
		{"10.87.254.2", lan, 80, false, "the default gateway of node n1", ""},
		{"10.87.254.2", both, 0, true, "the default gateway of node n1", ""},
		{"10.87.254.2", lan, 0, true, "", "its holder may be the gateway"},
		{"10.87.255.255", lan, 80, true, "the broadcast address of network 10.87.0.0/16", ""},
		{"10.87.0.0", both, 80, true, "the network address of network 10.87.0.0/16", ""},
		{"fd87::", lan, 0, true, "the subnet-router anycast address of network fd87::/64", ""},
		{"10.87.0.1", lan, 80, true, "", "keepalived will stop"},
		{"192.0.2.1", both, 80, false, "the address of the API server", ""},
		{"192.0.2.1", both, 6443, false, "", "the VIP is for the API server"},
	} {
		vip := routedVIP(netip.MustParseAddr(test.address))
		vip.Spec.Announce, vip.Spec.Frontends = test.ways, []v1alpha1.Frontend{{Port: test.port}}
		vip.Spec.Owners = []v1alpha1.Owner{{OpenPorts: test.port == 0}}
		o := ownAddresses{config: Config{
			TakesNodeAddresses: test.listed, BGP: &BGP{APIServer: netip.MustParseAddrPort("192.0.2.1:6443")},
		}}
		var rows table
		rows.begin([]*v1alpha1.VIP{vip})
		o.fill(&rows, []plan.NodeInfo{nodeInfo}, []*v1alpha1.BGPPeer{bgpPeer("fabric", "10.87.254.1")}, nil, time.Now())
		if r := rows.rows[0]; r.admitted() != (test.owner == "") || !strings.Contains(r.refusal.Sentence, test.owner) {
			t.Errorf("%+v: refused: %v", test, r.refusal)
		}
	}
}
