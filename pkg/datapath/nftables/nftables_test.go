package nftables

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/fairlead/fairlead/pkg/model"
)

var compareAddrs = cmp.Options{cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}),
	cmpopts.EquateEmpty()}

func addrs(list ...string) []netip.Addr {
	var out []netip.Addr
	for _, s := range list {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func frontend(addrPort string, proto model.Protocol) model.Frontend {
	a := netip.MustParseAddrPort(addrPort)
	return model.Frontend{Addr: a.Addr(), Port: a.Port(), Proto: proto}
}

// rangesFrom restricts a frontend to client networks.
func rangesFrom(f model.Frontend, prefixes ...string) []model.SourceRanges {
	var networks []netip.Prefix
	for _, p := range prefixes {
		networks = append(networks, netip.MustParsePrefix(p))
	}
	return []model.SourceRanges{{Frontend: f, Networks: model.NetworksOf(networks, f.Addr.Is4())}}
}

var (
	web4, web6 = frontend("10.0.0.100:80", model.TCP), frontend("[fd00::100]:80", model.TCP)
	dns4       = frontend("10.0.0.100:53", model.UDP)
	sctp6      = frontend("[fd00::100]:36412", model.SCTP)
)

// virtualServices returns a virtual service with one backend for each frontend.
func virtualServices(forwarding model.Forwarding, frontends ...model.Frontend) (out []model.VirtualService) {
	for _, f := range frontends {
		out = append(out, model.VirtualService{Frontend: f, Backends: []model.Backend{{Weight: 1, Forwarding: forwarding}}})
	}
	return out
}

// stateWithRanges returns the state of open frontends with source ranges.
func stateWithRanges(ranges ...model.SourceRanges) (state model.NodeState) {
	var all []model.VirtualService
	for _, r := range ranges {
		all = append(all, virtualServices(model.Direct, r.Frontend)...)
	}
	state.VIPs = model.Serving(all...)
	for _, r := range ranges {
		vip := state.VIPs.Find(r.Frontend.Addr)
		vip.SourceRanges = append(vip.SourceRanges, r)
	}
	return state
}

var example = model.NodeState{VIPs: model.VIPs{{
	Addr: web4.Addr, VirtualServices: virtualServices(model.Direct, dns4, web4.Outside(), web4.Decap()),
	DSRBackends:  []model.DSRBackend{{Frontend: web4}},
	SourceRanges: rangesFrom(web4, "192.0.2.0/24", "198.51.100.7/32"),
	SNATs:        []model.SNAT{snatOf("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromVIP)},
}, {
	Addr: web6.Addr, VirtualServices: virtualServices(model.Masquerade, web6.Outside(), sctp6),
	DSRBackends:  []model.DSRBackend{{Frontend: web6, TunnelEndpoint: netip.MustParseAddr("fd00::2")}},
	SourceRanges: rangesFrom(web6, "2001:db8::/32"),
	SNATs:        []model.SNAT{snatOf("fd00::100", "[fd00:1::1]:53", model.UDP, model.FromClient)},
}}, Shared: model.Shared{
	MasqueradedNetworks: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:1::1/128")},
	TunnelEndpoints:     addrs("fd00::2"), TunnelPeers: addrs("fd00::1", "fd00::2"),
	PodTunnels: []model.PodTunnel{
		{Pod: netip.IPv4Unspecified(), Endpoint: netip.MustParseAddr("10.0.0.1")},
		{Pod: netip.MustParseAddr("10.244.2.2"), Endpoint: netip.MustParseAddr("10.0.0.2")},
		{Pod: netip.MustParseAddr("fd00:1::1"), Endpoint: netip.MustParseAddr("fd00::2")},
	},
	Uplinks: []string{"bond0.100", "eth0"}, PodLinks: []string{"cali1"},
	Pods:         addrs("10.244.1.2", "fd00:1::2"),
	PodSourceIPs: map[netip.Addr]netip.Addr{netip.MustParseAddr("10.244.1.2"): netip.MustParseAddr("10.244.1.1")},
	Multipath:    true, UsesRelay: true, OtherTunnels: true, TunnelMTU: model.TunnelMTU{MTU6: 1450, FragmentFrom: 1256},
	Untracked: []model.Frontend{web6},
}}

func snatOf(vip, backend string, proto model.Protocol, source model.SNATSource) model.SNAT {
	return model.SNAT{VIP: netip.MustParseAddr(vip),
		Backend: netip.MustParseAddrPort(backend), Proto: proto, Source: source}
}

func mustSync(t testing.TB, table *Table, want model.NodeState) bool {
	t.Helper()
	changed, err := table.Sync(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	return changed
}

func TestSyncWritesTheSets(t *testing.T) {
	table, _, fake := newFake()
	if !mustSync(t, table, example) {
		t.Error("the first Sync changed nothing")
	}
	ranges4, ranges6 := rangesChainName("192.0.2.0/24, 198.51.100.7/32"), rangesChainName("2001:db8::/32")
	want := []string{
		"asked6 fd00::100",
		"backends6 fd00::100 fd00:1::1",
		"carriers4 0.0.0.0 : 10.0.0.1", "carriers4 10.244.2.2 : 10.0.0.2", "carriers6 fd00:1::1 : fd00::2",
		"chain " + ranges4 + " 192.0.2.0/24, 198.51.100.7/32", "chain " + ranges6 + " 2001:db8::/32",
		"inside4 10.244.0.0/16", "inside6 fd00:1::1/128",
		fmt.Sprint("marks ", markKey(web4.Outside().Mark)), fmt.Sprint("marks ", markKey(web4.Decap().Mark)),
		fmt.Sprint("marks ", markKey(web6.Outside().Mark)),
		"origins4 10.244.1.2 : 10.244.1.1",
		fmt.Sprint("outside4 10.0.0.100 6 80 : ", web4.Outside().Mark),
		fmt.Sprint("outside6 fd00::100 6 80 : ", web6.Outside().Mark),
		"pairs4 10.244.1.2 10.244.1.1",
		"part loop", "part marks", "part transparent", "part tunnels", "part tunnel-probe", "part other-tunnels",
		"part fragment", "part relay", "part pmtu", "part port-reuse",
		"untracked6 fd00::100 6 80", "part dsr-notrack", "part base", "part source-ranges", "part hooks",
		"onesided4 10.0.0.100 17 53", "onesided4 10.0.0.100 6 80", "onesided6 fd00::100 6 80",
		"segments 2 0 : size 1420", "segments 10 0 : size 1350", "fitting 4.216.0.0", "fitting 4.224.0.0",
		"podless6 fd00::100 6 80", "podlinks cali1", "pods4 10.244.1.2", "pods6 fd00:1::2",
		"quoted4 10.0.0.100 : 10.0.0.100", "quoted6 fd00::100 : fd00::100",
		"received4 10.0.0.100 6 80", "received6 fd00::100 6 80",
		"restricted4 10.0.0.100 6 80", "restricted6 fd00::100 6 80",
		"senders6 fd00::1", "senders6 fd00::2",
		"services4 10.0.0.100 6 80", "services4 10.0.0.100 17 53",
		"services6 fd00::100 6 80", "services6 fd00::100 132 36412",
		"sockets4 10.0.0.100 6 80", "sockets4 10.0.0.100 17 53", "sockets6 fd00::100 6 80",
		"sources4 10.0.0.100 6 80 : jump " + ranges4, "sources6 fd00::100 6 80 : jump " + ranges6,
		"translations4 10.0.0.100 10.0.0.1 6 80 : jump snat-to-vip4",
		"translations6 fd00::100 fd00:1::1 17 53 : jump keep-source-ip6",
		"tunnelled4 10.0.0.100 6 80", "tunnelled6 fd00::100 6 80",
		fmt.Sprint("unwrapped4 10.0.0.100 6 80 : ", web4.Decap().Mark),
		"uplinks bond0.100", "uplinks eth0",
		"vips4 10.0.0.100", "vips6 fd00::100",
		"inner4 10.0.0.100",
	}
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), fake.lines()); diff != "" {
		t.Errorf("table (-want +got):\n%s", diff)
	}
}

func TestPodWithTwoNodesDoesNotFailTheTable(t *testing.T) {
	table, _, fake := newFake()
	pod := netip.MustParseAddr("10.244.2.2")
	on := func(nodes ...string) (s model.NodeState) {
		for _, node := range addrs(nodes...) {
			s.PodTunnels = append(s.PodTunnels, model.PodTunnel{Pod: pod, Endpoint: node})
		}
		return s
	}
	states := []model.NodeState{on("10.0.0.2"), on("10.0.0.2", "10.0.0.3"), on("10.0.0.2")}
	mustSync(t, table, states[0])
	for i, state := range states[1:] {
		if err := table.Apply(t.Context(), states[i], state); err != nil ||
			!slices.Contains(fake.lines(), "carriers4 10.244.2.2 : 10.0.0.2") {
			t.Errorf("error %v, table %q", err, fake.lines())
		}
	}
}

func TestMarksAreOnRecord(t *testing.T) {
	table, _, _ := newFake()
	mustSync(t, table, example)
	marks, err := table.Marks()
	slices.Sort(marks)
	want := []model.Mark{web4.Outside().Mark, web4.Decap().Mark, web6.Outside().Mark}
	slices.Sort(want)
	if !slices.Equal(slices.Compact(marks), want) || err != nil {
		t.Errorf("marks %x, want %x; error %v", marks, want, err)
	}
}

func TestBackendWithTwoSourcesSeesTheVIP(t *testing.T) {
	vip := &model.VIP{Addr: web4.Addr, SNATs: []model.SNAT{
		snatOf("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromClient),
		snatOf("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromVIP),
		snatOf("10.0.0.100", "10.0.0.1:80", model.UDP, model.FromClient),
	}}
	state := model.NodeState{VIPs: model.VIPs{vip}}
	elements, err := elementsOf(state)
	elements = slices.DeleteFunc(elements, func(e setElement) bool { return e.setName != translations4 })
	if err != nil || len(elements) != 2 || elements[0].value != "jump snat-to-vip4" ||
		elements[1].value != "jump keep-source-ip4" {
		t.Errorf("elements %+v, error %v", elements, err)
	}
	table, _, fake := newFake()
	mustSync(t, table, state)
	vip.SNATs = vip.SNATs[:1] // the map element keeps its key but gets another verdict
	if !mustSync(t, table, state) ||
		!slices.Contains(fake.lines(), "translations4 10.0.0.100 10.0.0.1 6 80 : jump keep-source-ip4") {
		t.Errorf("the table has %q", fake.lines())
	}
}

// TestSourceRangesAreStoredOnceForAllFrontends checks that a Service with many ports needs no more
// source ranges than a Service with one port.
func TestSourceRangesAreStoredOnceForAllFrontends(t *testing.T) {
	table, count, fake := newFake()
	one := benchRanges(250)
	var ranges []model.SourceRanges
	for port := range uint16(250) {
		ranges = append(ranges, one.VIPs[0].SourceRanges[0])
		ranges[port].Frontend.Port = 1000 + port
	}
	many := stateWithRanges(ranges...)
	chains := func() int { return len(fake.sourceRanges) }
	mustSync(t, table, one)
	if err := table.Apply(t.Context(), one, many); err != nil {
		t.Fatal(err)
	}
	if chains() != 1 {
		t.Errorf("%d chains of source ranges for one list", chains())
	}
	ranges[249].Networks = "10.0.0.0/8"
	few := stateWithRanges(ranges...)
	for _, step := range []struct {
		from, to model.NodeState
		want     int
	}{{many, few, 2}, {few, many, 1}, {many, model.NodeState{}, 0}} {
		if err := table.Apply(t.Context(), step.from, step.to); err != nil ||
			chains() != step.want {
			t.Errorf("%d chains of source ranges, want %d; error %v", chains(), step.want, err)
		}
	}
	if count.transactions != 5 {
		t.Errorf("%d transactions, want one for each change", count.transactions)
	}
}

func TestUnchangedStateCausesNoWrites(t *testing.T) {
	table, count, _ := newFake()
	mustSync(t, table, example)
	count.transactions = 0
	if mustSync(t, table, example) {
		t.Error("a second Sync reports a change")
	}
	if err := table.Apply(t.Context(), example, example); err != nil {
		t.Fatal(err)
	}
	if count.transactions != 0 {
		t.Errorf("%d transactions for no change", count.transactions)
	}
}

func TestOwnedReturnsTheVIPsInTheTable(t *testing.T) {
	table, _, _ := newFake()
	owned := func() []netip.Addr {
		t.Helper()
		owned, err := table.Owned(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return owned
	}
	if got := owned(); len(got) != 0 {
		t.Errorf("without a table Owned returns %v", got)
	}
	mustSync(t, table, example)
	if diff := cmp.Diff(example.VIPs.Addrs(), owned(), compareAddrs); diff != "" {
		t.Errorf("owned (-want +got):\n%s", diff)
	}
	for range 2 {
		if err := table.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := owned(); len(got) != 0 {
		t.Errorf("after Delete Owned returns %v", got)
	}
}

func TestApplyFailsOnAnUnexpectedTable(t *testing.T) {
	table, _, _ := newFake()
	if err := table.Apply(t.Context(), model.NodeState{}, example); err == nil {
		t.Error("Apply without a table succeeded")
	}
	mustSync(t, table, model.NodeState{})
	if err := table.Apply(t.Context(), example, model.NodeState{}); err == nil {
		t.Error("Apply removed missing elements without an error")
	}
}

func TestFrontendWithAnUnknownProtocolIsRefused(t *testing.T) {
	table, count, _ := newFake()
	_, err := table.Sync(t.Context(),
		model.NodeState{VIPs: model.Serving(model.VirtualService{Frontend: frontend("10.0.0.100:80", "ICMP")})})
	if err == nil || !strings.Contains(err.Error(), `10.0.0.100:80 has protocol "ICMP"`) ||
		count.transactions != 0 {
		t.Errorf("error %v after %d transactions", err, count.transactions)
	}
}

func TestFailedReadDoesNotRebuildTheTable(t *testing.T) {
	table, count, _ := newFake()
	mustSync(t, table, example)
	table.io = failing{count}
	count.transactions = 0
	if _, err := table.Sync(t.Context(), example); err == nil || count.transactions != 0 {
		t.Errorf("error %v after %d transactions", err, count.transactions)
	}
}

type failing struct{ tableIO }

func (failing) elements(setInfo) ([]setElement, error) { return nil, errors.New("no memory") }

func TestTheFakeBehavesLikeATable(t *testing.T) {
	fake := NewFake()
	if changed, err := fake.Sync(t.Context(), example); !changed || err != nil {
		t.Errorf("changed %v, error %v", changed, err)
	}
	if changed, err := fake.Sync(t.Context(), example); changed || err != nil ||
		fake.Writes() != 1 {
		t.Errorf("the second time: changed %v, error %v", changed, err)
	}
	owned, _ := fake.Owned(t.Context())
	if diff := cmp.Diff(example.VIPs.Addrs(), owned, compareAddrs); diff != "" {
		t.Errorf("owned (-want +got):\n%s", diff)
	}
	fake.FailWith(errors.New("no luck"))
	if err := fake.Apply(t.Context(), example, model.NodeState{}); err == nil || fake.Writes() != 0 {
		t.Errorf("Apply with a simulated failure: error %v", err)
	}
}
