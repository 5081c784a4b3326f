package speaker

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// fakeRouter remembers the last call of Set.
type fakeRouter struct {
	node     bgp.Node
	peers    []bgp.Peer
	routes   []bgp.Route
	sessions []bgp.Session
	withheld map[netip.Addr]error
	hurried  bool
}

func (f *fakeRouter) ShortenRestartTime(context.Context) error { f.hurried = true; return nil }

// fakeNetwork is the kernel of a node, and the routes that its routers lack.
type fakeNetwork struct {
	gateways  []model.Gateway
	addresses map[string][]netip.Addr
	discarded string
	lacking   []netip.Addr
	asked     int
}

func (f *fakeNetwork) DefaultGateways() ([]model.Gateway, error)     { return f.gateways, nil }
func (f *fakeNetwork) AddressesOf(name string) ([]netip.Addr, error) { return f.addresses[name], nil }

func (f *fakeNetwork) Discard(networks []netip.Prefix, interfaces []string) error {
	f.discarded = fmt.Sprint(networks, interfaces)
	return nil
}

func (f *fakeNetwork) LacksRoute(_ string, _, _, vip netip.Addr) (bool, error) {
	f.asked++
	return slices.Contains(f.lacking, vip), nil
}

func (f *fakeRouter) Withheld() map[netip.Addr]error { return f.withheld }

func (f *fakeRouter) Set(node bgp.Node, peers []bgp.Peer, routes []bgp.Route) error {
	f.node, f.peers, f.routes = node, peers, routes
	return nil
}

func (f *fakeRouter) Sessions() []bgp.Session { return f.sessions }

type fakePeers struct{ peers []*v1alpha1.BGPPeer }

func (f *fakePeers) Run(ctx context.Context) error { <-ctx.Done(); return nil }
func (f *fakePeers) List() []*v1alpha1.BGPPeer     { return f.peers }
func (f *fakePeers) Password(peer string) string   { return "secret of " + peer }
func (f *fakePeers) WriteStatus(context.Context, *v1alpha1.BGPPeer, v1alpha1.BGPPeerStatus) error {
	return nil
}

// eventLog records events as "REASON MESSAGE".
type eventLog struct {
	mu     sync.Mutex
	events []string
}

func (l *eventLog) Event(_ runtime.Object, _, reason, message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, reason+" "+message)
}

func bgpPeer(name string, addresses ...v1alpha1.RouterAddress) *v1alpha1.BGPPeer {
	return &v1alpha1.BGPPeer{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1alpha1.BGPPeerSpec{LocalASN: 64512, Addresses: addresses},
	}
}

var (
	router1, router2 = netip.MustParseAddr("10.87.254.1"), netip.MustParseAddr("10.87.254.2")
	rack             = []model.Interface{{Name: "eth0", Prefixes: []netip.Prefix{
		netip.MustParsePrefix("10.87.0.0/16"), netip.MustParsePrefix("fd87::/64"),
	}}}
	thisNode = plan.NodeInfo{Name: "n1", Ready: true, Interfaces: rack, Addresses: []netip.Addr{
		netip.MustParseAddr("172.16.0.1"), netip.MustParseAddr("10.87.0.1"), netip.MustParseAddr("fd87::1"),
	}}
)

func testRouting(peers ...*v1alpha1.BGPPeer) (*routing, *fakeRouter, *eventLog) {
	router, log := &fakeRouter{}, &eventLog{}
	r := newRouting(Config{
		Node: "n1", Metrics: newMetrics(), Recorder: log, BGP: &BGP{
			Peers: &fakePeers{peers}, Router: router,
			Network: &fakeNetwork{
				gateways:  []model.Gateway{{Addr: router2, Interface: "eth0"}},
				addresses: map[string][]netip.Addr{"lo": thisNode.Addresses[:1], "eth0": thisNode.Addresses[1:]},
			},
		},
	}, &table{})
	r.findPeers([]plan.NodeInfo{thisNode}, rack, thisNode.Addresses)
	return r, router, log
}

func routedVIP(addr netip.Addr) *v1alpha1.VIP {
	return &v1alpha1.VIP{
		ObjectMeta: metav1.ObjectMeta{Name: addr.String()},
		Spec: v1alpha1.VIPSpec{
			Address: addr.String(), Announce: []v1alpha1.Announcement{v1alpha1.AnnounceBGP},
			Communities: []v1alpha1.Community{"64512:1", "64512:2"},
		},
	}
}

// planAll lets this node and another one announce VIPs.
func planAll(r *routing, vips ...*v1alpha1.VIP) {
	r.table.begin(vips)
	for _, v := range r.table.all() {
		v.candidacy = &plan.Candidacy{Ranks: map[string]int{"n1": 0, "n2": 0}}
	}
	r.planRoutes(&nodes{all: []plan.NodeInfo{thisNode}}, rack, thisNode.Addresses, time.Now())
}

// announceAll also lets the kernel serve the VIPs.
func announceAll(t *testing.T, r *routing, vips ...*v1alpha1.VIP) {
	planAll(r, vips...)
	for v := range r.routes() {
		v.routed = true
	}
	r.announce(t.Context(), 0)
	r.table.commit(func(*row) {})
}

func TestARouteComesAfterTheKernelAndLeavesBeforeIt(t *testing.T) {
	r, router, _ := testRouting(bgpPeer("fabric", "10.87.254.1"))
	planAll(r, routedVIP(vip4))
	r.announce(t.Context(), 0)
	if router.peers != nil {
		t.Error("the first session does not wait for the kernel")
	}
	announceAll(t, r, routedVIP(vip4))
	if len(router.routes) != 1 {
		t.Errorf("the routes are %v", router.routes)
	}
	planAll(r)
	r.withdrawStaleRoutes(t.Context(), 0)
	if len(router.routes) != 0 {
		t.Errorf("the routes %v are left for a deleted VIP", router.routes)
	}
}

func TestRoutersComeFromBGPPeersOrGateways(t *testing.T) {
	r, router, _ := testRouting(bgpPeer("a", "10.87.254.1"), bgpPeer("b"), bgpPeer("c", "10.87.254.1"))
	r.open = true
	r.announce(t.Context(), 0)
	if len(router.peers) != 2 || router.peers[0].Router != router1 || router.peers[1].Router != router2 {
		t.Errorf("sessions with %v", router.peers)
	}
	if got := router.peers[0]; got.Password != "secret of a" || !got.Near || got.Hold != 9*time.Second {
		t.Errorf("settings %+v", got)
	}
	if want := netip.MustParseAddr("10.87.0.1"); router.node.IPv4 != want || router.node.ID != want {
		t.Errorf("the node has the addresses %+v, want those near the router", router.node)
	}
	sessions := r.sessions()
	if len(sessions) != 1 || sessions[0].Peer != "c" || !strings.Contains(sessions[0].Problem, "BGPPeer a already asks") {
		t.Errorf("the second BGPPeer for one router has the sessions %v", sessions)
	}
}

// TestADefaultGatewayIsNear also from a node that has an address without a network. BFD works in another way if the
// router is behind others.
func TestADefaultGatewayIsNear(t *testing.T) {
	r, _, _ := testRouting()
	alone := []model.Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.87.0.1/32")}}}
	for router, want := range map[netip.Addr]bool{router1: false, router2: true} {
		if got, _ := r.sessionRequestOf(bgpPeer("fabric"), router, alone); got.Near != want {
			t.Errorf("%s is near: %t, want %t", router, got.Near, want)
		}
	}
}

func TestANodeThatHearsFewOthersIsTheLastChoice(t *testing.T) {
	for name, test := range map[string]struct {
		silent map[string]time.Duration
		want   int
	}{
		"alone in the cluster": {nil, 0},
		"one of two is silent": {map[string]time.Duration{"n2": time.Minute, "n3": 0}, 0},
		"all are silent":       {map[string]time.Duration{"n2": time.Minute, "n3": time.Minute}, plan.RankCutOff},
	} {
		if got := cutOffPenalty(election.Status{SilentFor: test.silent}); got != test.want {
			t.Errorf("%s: rank %d, want %d", name, got, test.want)
		}
	}
}

func TestANodeKnowsWhenItWillCountAsCutOff(t *testing.T) {
	silent := map[string]time.Duration{"n2": time.Minute, "n3": 11 * time.Second, "n4": 0}
	if got := untilCutOff(election.Status{SilentFor: silent}); got != time.Second {
		t.Errorf("the node counts as cut off in %v, want 1s", got)
	}
}

// TestAddressesOutliveTheRoutes compares constants of two packages that do not know each other.
func TestAddressesOutliveTheRoutes(t *testing.T) {
	if datapath.RoutedLifetime < bgp.RestartTime+2*time.Second {
		t.Errorf("routers send packets for %v, and the kernel has the VIPs for %v", bgp.RestartTime, datapath.RoutedLifetime)
	}
}
