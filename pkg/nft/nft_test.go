package nft

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"sigs.k8s.io/knftables"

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

// from restricts a frontend to client networks.
func from(f model.Frontend, prefixes ...string) []model.SourceRanges {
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

// servers returns a server with one backend for each frontend.
func servers(forwarding model.Forwarding, frontends ...model.Frontend) (out []model.Server) {
	for _, f := range frontends {
		out = append(out, model.Server{Frontend: f, Backends: []model.Backend{{Weight: 1, Forwarding: forwarding}}})
	}
	return out
}

// restricted returns the state of open frontends with source ranges.
func restricted(ranges ...model.SourceRanges) (state model.NodeState) {
	var all []model.Server
	for _, r := range ranges {
		all = append(all, servers(model.Direct, r.Frontend)...)
	}
	state.VIPs = model.Serving(all...)
	for _, r := range ranges {
		vip := state.VIPs.Find(r.Frontend.Addr)
		vip.SourceRanges = append(vip.SourceRanges, r)
	}
	return state
}

var example = model.NodeState{VIPs: model.VIPs{{
	Addr: web4.Addr, Servers: servers(model.Direct, dns4, web4.Outside(), web4.Unwrapped()),
	Receivers:    []model.Receiver{{Frontend: web4}},
	SourceRanges: from(web4, "192.0.2.0/24", "198.51.100.7/32"),
	Translations: []model.Translation{translation("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromVIP)},
}, {
	Addr: web6.Addr, Servers: servers(model.Masquerade, web6.Outside(), sctp6),
	Receivers:    []model.Receiver{{Frontend: web6, Wrapped: netip.MustParseAddr("fd00::2")}},
	SourceRanges: from(web6, "2001:db8::/32"),
	Translations: []model.Translation{translation("fd00::100", "[fd00:1::1]:53", model.UDP, model.FromClient)},
}}, Shared: model.Shared{
	Inside:  []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:1::1/128")},
	Wrapped: addrs("fd00::2"), Senders: addrs("fd00::1", "fd00::2"),
	Carriers: []model.Carrier{
		{Pod: netip.IPv4Unspecified(), End: netip.MustParseAddr("10.0.0.1")},
		{Pod: netip.MustParseAddr("10.244.2.2"), End: netip.MustParseAddr("10.0.0.2")},
		{Pod: netip.MustParseAddr("fd00:1::1"), End: netip.MustParseAddr("fd00::2")},
	},
	Uplinks: []string{"bond0.100", "eth0"},
}}

func translation(vip, backend string, proto model.Protocol, source model.Source) model.Translation {
	return model.Translation{VIP: netip.MustParseAddr(vip),
		Backend: netip.MustParseAddrPort(backend), Proto: proto, Source: source}
}

// counting counts the transactions, and how often the table was read.
type counting struct {
	knftables.Interface
	direct
	runs, reads int
}

func (c *counting) rules() ([]*knftables.Rule, error) {
	c.reads++
	return c.direct.rules()
}

func (c *counting) change(d difference) error {
	c.runs++
	return c.direct.change(d)
}

func (c *counting) Run(ctx context.Context, tx *knftables.Transaction) error {
	c.runs++
	return c.Interface.Run(ctx, tx)
}

func newFake() (*Table, *counting, *knftables.Fake) {
	fake := knftables.NewFake(knftables.InetFamily, DefaultTable)
	count := &counting{Interface: fake, direct: listed{fake}}
	forget := func(func(flow) bool) error { return nil }
	return &Table{&table{name: DefaultTable, nft: count, kernel: count,
		guard: guard{marks: &fakeMarks{}}, forget: forget}}, count, fake
}

func synced(t testing.TB, table *Table, want model.NodeState) bool {
	t.Helper()
	changed, err := table.Sync(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	return changed
}

func TestSyncWritesTheSets(t *testing.T) {
	table, _, fake := newFake()
	if !synced(t, table, example) {
		t.Error("the first Sync changed nothing")
	}
	ranges4, ranges6 := rangesName("192.0.2.0/24, 198.51.100.7/32"), rangesName("2001:db8::/32")
	var elements []string
	for line := range strings.Lines(fake.Dump()) {
		if e, ok := strings.CutPrefix(strings.TrimSpace(line), "add element inet fairlead "); ok {
			elements = append(elements, e)
		}
	}
	want := []string{
		"asked6 { 0xfd000000000000000000000000000100 }",
		"backends6 { fd00::100 . fd00:1::1 }",
		"inside4 { 10.244.0.0/16 }", "inside6 { fd00:1::1/128 }",
		"received4 { 10.0.0.100 . 6 . 80 }", "received6 { fd00::100 . 6 . 80 }",
		"restricted4 { 10.0.0.100 . 6 . 80 }",
		"restricted6 { fd00::100 . 6 . 80 }",
		"senders6 { fd00::1 }", "senders6 { fd00::2 }",
		"services4 { 10.0.0.100 . 6 . 80 }", "services4 { 10.0.0.100 . 17 . 53 }",
		"services6 { fd00::100 . 6 . 80 }", "services6 { fd00::100 . 132 . 36412 }",
		"sockets4 { 10.0.0.100 . 6 . 80 }", "sockets4 { 10.0.0.100 . 17 . 53 }",
		"sockets6 { fd00::100 . 6 . 80 }",
		"tunnelled4 { 10.0.0.100 . 6 . 80 }", "tunnelled6 { fd00::100 . 6 . 80 }",
		"uplinks { bond0.100 }", "uplinks { eth0 }",
		"vips4 { 10.0.0.100 }", "vips6 { fd00::100 }",
		"wrapped6 { fd00::2 }",
		"carriers4 { 0.0.0.0 : 10.0.0.1 }", "carriers4 { 10.244.2.2 : 10.0.0.2 }",
		"carriers6 { fd00:1::1 : fd00::2 }",
		fmt.Sprintf("outside4 { 10.0.0.100 . 6 . 80 : %d }", web4.Outside().Mark),
		fmt.Sprintf("outside6 { fd00::100 . 6 . 80 : %d }", web6.Outside().Mark),
		"sources4 { 10.0.0.100 . 6 . 80 : jump " + ranges4 + " }",
		"sources6 { fd00::100 . 6 . 80 : jump " + ranges6 + " }",
		"translations4 { 10.0.0.100 . 10.0.0.1 . 6 . 80 : jump fromvip4 }",
		"translations6 { fd00::100 . fd00:1::1 . 17 . 53 : jump fromclient6 }",
		fmt.Sprintf("unwrapped4 { 10.0.0.100 . 6 . 80 : %d }", web4.Unwrapped().Mark),
	}
	if diff := cmp.Diff(want, elements); diff != "" {
		t.Errorf("elements (-want +got):\n%s", diff)
	}
	for _, rule := range []string{
		ranges4 + " ip saddr { 192.0.2.0/24, 198.51.100.7/32 } accept",
		ranges6 + " ip6 saddr { 2001:db8::/32 } accept",
	} {
		if !strings.Contains(fake.Dump(), "add rule inet fairlead "+rule) {
			t.Errorf("the table lacks rule %q", rule)
		}
	}
}

func TestBackendWithTwoSourcesSeesTheVIP(t *testing.T) {
	vip := &model.VIP{Addr: web4.Addr, Translations: []model.Translation{
		translation("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromClient),
		translation("10.0.0.100", "10.0.0.1:80", model.TCP, model.FromVIP),
		translation("10.0.0.100", "10.0.0.1:80", model.UDP, model.FromClient),
	}}
	state := model.NodeState{VIPs: model.VIPs{vip}}
	elements, err := elementsOf(state)
	elements = slices.DeleteFunc(elements, func(e element) bool { return e.set != translations4 })
	if err != nil || len(elements) != 2 || elements[0].value != "jump fromvip4" ||
		elements[1].value != "jump fromclient4" {
		t.Errorf("elements %+v, error %v", elements, err)
	}
	table, _, fake := newFake()
	synced(t, table, state)
	vip.Translations = vip.Translations[:1] // another verdict under the same key
	if !synced(t, table, state) ||
		!strings.Contains(fake.Dump(), "10.0.0.1 . 6 . 80 : jump fromclient4") {
		t.Errorf("the table has\n%s", fake.Dump())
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
	many := restricted(ranges...)
	chains := func() int {
		return strings.Count(fake.Dump(), "add rule inet fairlead "+rangesPrefix)
	}
	synced(t, table, one)
	if err := table.Apply(t.Context(), one, many); err != nil {
		t.Fatal(err)
	}
	if chains() != 1 {
		t.Errorf("%d chains of source ranges for one list", chains())
	}
	ranges[249].Networks = "10.0.0.0/8"
	few := restricted(ranges...)
	for _, step := range []struct {
		from, to model.NodeState
		want     int
	}{{many, few, 2}, {few, many, 1}, {many, model.NodeState{}, 0}} {
		if err := table.Apply(t.Context(), step.from, step.to); err != nil ||
			chains() != step.want {
			t.Errorf("%d chains of source ranges, want %d; error %v", chains(), step.want, err)
		}
	}
	if count.runs != 5 {
		t.Errorf("%d transactions, want one for each change", count.runs)
	}
}

func TestUnchangedStateCausesNoWrites(t *testing.T) {
	table, count, _ := newFake()
	synced(t, table, example)
	count.runs = 0
	if synced(t, table, example) {
		t.Error("a second Sync reports a change")
	}
	if err := table.Apply(t.Context(), example, example); err != nil {
		t.Fatal(err)
	}
	if count.runs != 0 {
		t.Errorf("%d transactions for no change", count.runs)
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
	synced(t, table, example)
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

func TestSyncRestoresAnAlteredTable(t *testing.T) {
	closed := func(c string) *knftables.Rule { return &knftables.Rule{Chain: c, Rule: "drop"} }
	tests := map[string]func(*knftables.Transaction){
		"a rule was added": func(tx *knftables.Transaction) { tx.Add(closed("vip4")) },
		"a chain was flushed": func(tx *knftables.Transaction) {
			tx.Flush(&knftables.Chain{Name: "postrouting"})
		},
		"a chain was added": func(tx *knftables.Transaction) {
			tx.Add(&knftables.Chain{Name: "new"})
			tx.Add(closed("new"))
		},
		"the table was gone": func(tx *knftables.Transaction) { tx.Delete(&knftables.Table{}) },
		"a set was flushed": func(tx *knftables.Transaction) {
			tx.Flush(&knftables.Set{Name: "services4"})
		},
		"an element was added": func(tx *knftables.Transaction) {
			tx.Add(&knftables.Element{Set: "vips4", Key: []string{"10.0.0.9"}})
		},
		"a range was added": func(tx *knftables.Transaction) {
			tx.Add(&knftables.Element{Set: "inside4", Key: []string{"10.0.0.1-10.0.0.5"}})
		},
		"source ranges were flushed": func(tx *knftables.Transaction) {
			tx.Flush(&knftables.Chain{Name: rangesName("2001:db8::/32")})
		},
		"a rule was added to source ranges": func(tx *knftables.Transaction) {
			tx.Add(&knftables.Rule{Chain: rangesName("2001:db8::/32"), Rule: "accept"})
		},
		"rules of another version": func(tx *knftables.Transaction) {
			tx.Flush(&knftables.Chain{Name: "prerouting"})
			for _, r := range rules {
				if r.chain == "prerouting" {
					tx.Add(&knftables.Rule{Chain: r.chain, Rule: r.text,
						Comment: knftables.PtrTo(strings.Replace(r.comment(), version, "00000000",
							1))})
				}
			}
		},
	}
	for name, alter := range tests {
		t.Run(name, func(t *testing.T) {
			table, count, fake := newFake()
			synced(t, table, example)
			good := fake.Dump()
			tx := table.nft.NewTransaction()
			alter(tx)
			if err := fake.Run(t.Context(), tx); err != nil {
				t.Fatal(err)
			}
			count.runs = 0
			if !synced(t, table, example) || count.runs != 1 {
				t.Errorf("%d transactions, want 1", count.runs)
			}
			if diff := cmp.Diff(good, fake.Dump()); diff != "" {
				t.Errorf("table (-want +got):\n%s", diff)
			}
		})
	}
}

func TestApplyFailsOnAnUnexpectedTable(t *testing.T) {
	table, _, _ := newFake()
	if err := table.Apply(t.Context(), model.NodeState{}, example); err == nil {
		t.Error("Apply without a table succeeded")
	}
	synced(t, table, model.NodeState{})
	if err := table.Apply(t.Context(), example, model.NodeState{}); err == nil {
		t.Error("Apply removed missing elements without an error")
	}
}

func TestFrontendWithAnUnknownProtocolIsRefused(t *testing.T) {
	table, count, _ := newFake()
	_, err := table.Sync(t.Context(),
		model.NodeState{VIPs: model.Serving(model.Server{Frontend: frontend("10.0.0.100:80", "ICMP")})})
	if err == nil || !strings.Contains(err.Error(), `10.0.0.100:80 has protocol "ICMP"`) ||
		count.runs != 0 {
		t.Errorf("error %v after %d transactions", err, count.runs)
	}
}

func TestFailedReadDoesNotRebuildTheTable(t *testing.T) {
	table, count, _ := newFake()
	synced(t, table, example)
	table.kernel = failing{count}
	count.runs = 0
	if _, err := table.Sync(t.Context(), example); err == nil || count.runs != 0 {
		t.Errorf("error %v after %d transactions", err, count.runs)
	}
}

type failing struct{ direct }

func (failing) elements(object) ([]element, error) { return nil, errors.New("no memory") }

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
