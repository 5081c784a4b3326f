package nftables

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// realTable returns the table of a new network namespace, and a counter of its transactions.
func realTable(t testing.TB) (*Table, *countingTable) {
	t.Helper()
	netnstest.Enter(t)
	table, err := New("")
	if err != nil {
		t.Fatal(err)
	}
	count := &countingTable{tableIO: table.io}
	table.io = count
	return table, count
}

func nft(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("nft", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("nft %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// ruleset lists all rules without braces around a single network, because nft writes no such
// braces.
func ruleset(t testing.TB) string {
	return regexp.MustCompile(`saddr \{ ([^,}]*) \}`).ReplaceAllString(nft(t, "list", "ruleset"),
		"saddr $1")
}

func TestKernelTableIsReadBackAsWritten(t *testing.T) {
	table, count := realTable(t)
	if tables := nft(t, "list tables"); tables != "" {
		t.Errorf("New created tables %q", tables)
	}
	if owned, err := table.Owned(t.Context()); len(owned) != 0 || err != nil {
		t.Errorf("without a table: owned %v, error %v", owned, err)
	}
	if !mustSync(t, table, example) || count.transactions != 1 {
		t.Errorf("%d transactions, want 1", count.transactions)
	}
	have, intact, err := table.read()
	if err != nil || !intact {
		t.Fatalf("intact %v, error %v: %s", intact, err, nft(t, "list", "ruleset"))
	}
	want, _ := contentOf(example)
	for _, e := range want.elements {
		if !slices.Contains(have.elements, e) {
			t.Errorf("missing: %v", e)
		}
	}
	if want.diffFrom(have).size() != 0 {
		t.Errorf("%d elements, want %d; source ranges %v, want %v", len(have.elements),
			len(want.elements), have.sourceRanges, want.sourceRanges)
	}
	if mustSync(t, table, example) || count.transactions != 1 {
		t.Error("an unchanged state caused a transaction")
	}
	owned, err := table.Owned(t.Context())
	if diff := cmp.Diff(example.VIPs.Addrs(), owned, compareAddrs); diff != "" || err != nil {
		t.Errorf("error %v, owned (-want +got):\n%s", err, diff)
	}
}

// The compiled rules must match the .nft files when the host's nft lists both.
func TestKernelCompiledRulesAreThoseOfTheTexts(t *testing.T) {
	table, _ := realTable(t)
	outside, err := NewOutside()
	if err != nil {
		t.Fatal(err)
	}
	var all tableContent
	for _, p := range mainLayout.ruleFiles {
		// The lab's kernel has no IPsec. Debian's kernels check that file.
		if p.name != forwardIPsecPart || kernelHasIPsec() {
			all.ruleFiles = append(all.ruleFiles, p.name)
		}
	}
	if err := errors.Join(table.recreate(all, commit), outside.recreate(tableContent{ruleFiles: outsideRuleFiles}, commit)); err != nil {
		t.Fatal(err)
	}
	compiled := regexp.MustCompile(` \(rules \w+\)|\n\tcomment .*|\n\t\telements = \{[^}]*\}`).ReplaceAllString(ruleset(t), "")
	mainTable, outsideTable, _ := strings.Cut(compiled, "table inet "+OutsideTable)
	compiled = withoutPortRangeChanges(mainTable) + "table inet " + OutsideTable + outsideTable
	nft(t, "flush ruleset")
	for _, l := range []*tableLayout{mainLayout, outsideLayout} {
		var includes []string // load all files in one run of nft, because they share variables
		for _, p := range l.ruleFiles {
			if p.name != forwardIPsecPart || kernelHasIPsec() {
				includes = append(includes, `include "./rules/`+p.name+`.nft"`)
			}
		}
		nft(t, strings.Join(includes, "\n"))
	}
	if diff := cmp.Diff(ruleset(t), compiled); diff != "" {
		t.Errorf("ruleset (-text +compiled):\n%s", diff)
	}
}

func TestKernelChangedTableEqualsANewOne(t *testing.T) {
	without := model.NodeState{Shared: model.Shared{MasqueradedNetworks: example.MasqueradedNetworks}}
	other := stateWithRanges(append(rangesFrom(web4, "10.0.1.0/24", "10.0.2.0/24", "240.0.0.0/4"), rangesFrom(web6, "::/0")...)...)
	other.MasqueradedNetworks = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/24"), netip.MustParsePrefix("10.244.1.0/25")}
	table, _ := realTable(t)
	for _, test := range []struct{ from, to model.NodeState }{
		{model.NodeState{}, example}, {example, without},
		{without, example}, {example, other}, {other, without}, {without, benchState(3000)},
		{benchState(3000), benchRanges(3000)},
	} {
		mustSync(t, table, test.from)
		if err := table.Apply(t.Context(), test.from, test.to); err != nil {
			t.Fatal(err)
		}
		if mustSync(t, table, test.to) {
			t.Error("Apply left Sync something to do")
		}
		changed := ruleset(t)
		if err := table.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustSync(t, table, test.to)
		if diff := cmp.Diff(sortedElements(ruleset(t)), sortedElements(changed)); diff != "" {
			t.Errorf("ruleset (-new +changed):\n%s", diff)
		}
	}
}

// sortedElements returns the words of a ruleset sorted, because the kernel lists the elements of a set in any order.
func sortedElements(ruleset string) []string {
	words := strings.FieldsFunc(ruleset, func(r rune) bool {
		return strings.ContainsRune(",\n\t", r)
	})
	slices.Sort(words)
	return words
}

func TestKernelDeletesOnlyItsOwnTable(t *testing.T) {
	table, _ := realTable(t)
	nft(t, "add table inet theirs")
	mustSync(t, table, example)
	for range 2 {
		if err := table.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if got := nft(t, "list tables"); got != "table inet theirs\n" {
		t.Errorf("tables after Delete: %q", got)
	}
}

func TestKernelSyncRestoresAnAlteredTable(t *testing.T) {
	for name, command := range map[string]string{
		"a rule was added":           "add rule inet fairlead vip4 accept",
		"a rule was inserted":        "insert rule inet fairlead filter-prerouting accept",
		"a chain was flushed":        "flush chain inet fairlead vip6",
		"a chain was deleted":        "delete chain inet fairlead nat-postrouting",
		"a set was flushed":          "flush set inet fairlead services4",
		"an element was added":       "add element inet fairlead vips4 { 10.9.9.9 }",
		"a range was added":          "add element inet fairlead inside4 { 10.0.0.1-10.0.0.5 }",
		"source ranges were flushed": "flush chain inet fairlead " + rangesChainName("2001:db8::/32"),
		"a rule was added to source ranges": "insert rule inet fairlead " +
			rangesChainName("2001:db8::/32") + " accept",
		"an optional chain was flushed": "flush chain inet fairlead loop-first-pass",
		"a chain was added":             "add chain inet fairlead new; add rule inet fairlead new drop",
		"a rule of another version": "flush chain inet fairlead snat-other-port; add rule inet fairlead snat-other-port " +
			`masquerade comment "forwarded by IPVS (rules 00000000)"`,
		"the table was deleted":               "delete table inet fairlead",
		"everything was flushed":              "flush ruleset",
		"all rules of the table were flushed": "flush table inet fairlead",
	} {
		t.Run(name, func(t *testing.T) {
			table, count := realTable(t)
			mustSync(t, table, example)
			good := ruleset(t)
			nft(t, command)
			count.transactions = 0
			if !mustSync(t, table, example) || count.transactions != 1 {
				t.Errorf("%d transactions, want 1", count.transactions)
			}
			if diff := cmp.Diff(good, ruleset(t)); diff != "" {
				t.Errorf("ruleset (-want +got):\n%s", diff)
			}
		})
	}
}

// TestKernelAcceptsAnySourceRanges applies random overlapping subnets. In one transaction, wider subnets replace
// narrower ones, or vice versa.
func TestKernelAcceptsAnySourceRanges(t *testing.T) {
	table, _ := realTable(t)
	var last model.NodeState
	mustSync(t, table, last)
	for seed := range seeds.Each(t, 1) {
		random := rand.New(rand.NewPCG(seed, 8))
		for round := range 25 {
			want := randomState(random, last)
			if err := table.Apply(t.Context(), last, want); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			last = want
			if mustSync(t, table, want) {
				t.Fatalf("round %d: Apply left Sync something to do", round)
			}
		}
	}
	for _, sources := range [][]string{{"10.0.0.0/8"}, {"10.1.0.0/16", "10.2.0.0/16"},
		{"0.0.0.0/0"}, {"10.1.0.0/17", "10.1.128.0/17"}, {"10.0.0.0/15"}} {
		want := stateWithRanges(rangesFrom(web4, sources...)...)
		if err := table.Apply(t.Context(), last, want); err != nil {
			t.Fatalf("sources %v: %v", sources, err)
		}
		last = want
		if mustSync(t, table, want) {
			t.Fatalf("sources %v: Apply left Sync something to do", sources)
		}
	}
}

func TestKernelFailedApplyChangesNothing(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, example)
	before := nft(t, "list", "ruleset")
	wrong := model.NodeState{VIPs: model.Closed(addrs("10.9.9.9")...)}
	if err := table.Apply(t.Context(), wrong, model.NodeState{VIPs: model.Closed(addrs("10.0.0.200")...)}); err == nil ||
		!errors.Is(err, fs.ErrNotExist) {
		t.Errorf("error %v", err)
	}
	if diff := cmp.Diff(before, nft(t, "list", "ruleset")); diff != "" {
		t.Errorf("ruleset (-want +got):\n%s", diff)
	}
	if err := table.Apply(t.Context(), example, model.NodeState{}); err != nil {
		t.Errorf("after an Apply that failed: %v", err)
	}
	if mustSync(t, table, model.NodeState{}) {
		t.Error("Apply left Sync something to do")
	}
}

func benchState(n int) model.NodeState {
	var s model.NodeState
	for i := range n {
		vip := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
		f := model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}
		s.VIPs = append(s.VIPs, &model.VIP{Addr: vip, VirtualServices: virtualServices(model.Masquerade, f)})
	}
	return s
}

func BenchmarkElements(b *testing.B) {
	for _, n := range []int{1000, 10000} {
		b.Run(fmt.Sprintf("frontends=%d", n), func(b *testing.B) {
			s := benchState(n)
			b.ReportAllocs()
			for b.Loop() {
				if _, err := elementsOf(s); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// benchRanges returns a restricted frontend with n networks that cannot be merged.
func benchRanges(n int) model.NodeState { return benchRangesFrom(0, n) }

func benchRangesFrom(first, n int) model.NodeState {
	var networks []netip.Prefix
	for i := first; i < first+n; i++ {
		networks = append(networks, netip.PrefixFrom(netip.AddrFrom4([4]byte{20, byte(i >> 8),
			byte(i), 0}), 25))
	}
	return stateWithRanges(model.SourceRanges{Frontend: web4, Networks: model.NetworksOf(networks, true)})
}

// benchLists returns n restricted frontends of n VIPs, with 300 separate networks per frontend.
func benchLists(n int) model.NodeState {
	s := benchState(n)
	for i, vip := range s.VIPs {
		vip.SourceRanges = benchRangesFrom(i, 300).VIPs[0].SourceRanges
		vip.SourceRanges[0].Frontend.Addr = vip.Addr
	}
	return s
}

// BenchmarkKernel measures the package and the kernel: writing the whole table, a restart without changes,
// and a single change. The table has many frontends, or many source ranges of one frontend.
func BenchmarkKernel(b *testing.B) {
	for _, what := range []struct {
		name  string
		state func(int) model.NodeState
	}{{"frontends", benchState}, {"prefixes", benchRanges}} {
		for _, n := range []int{1000, 10000} {
			benchKernel(b, fmt.Sprintf("%s=%d", what.name, n), what.state(n), what.state(n-1))
		}
	}
	benchKernel(b, "lists=100", benchLists(100), benchLists(99))
}

func benchKernel(b *testing.B, name string, s, less model.NodeState) {
	if len(less.VIPs) < len(s.VIPs) {
		less.VIPs = s.VIPs[:len(less.VIPs)] // unchanged VIPs are the same pointers
	}
	b.Run("cold/"+name, func(b *testing.B) {
		table, _ := realTable(b)
		b.ReportAllocs()
		for b.Loop() {
			mustSync(b, table, s)
			b.StopTimer()
			if err := table.Delete(b.Context()); err != nil {
				b.Fatal(err)
			}
			b.StartTimer()
		}
	})
	b.Run("unchanged/"+name, func(b *testing.B) {
		table, _ := realTable(b)
		mustSync(b, table, s)
		b.ReportAllocs()
		for b.Loop() {
			if mustSync(b, table, s) {
				b.Fatal("a write")
			}
		}
	})
	b.Run("one/"+name, func(b *testing.B) {
		table, _ := realTable(b)
		mustSync(b, table, s)
		b.ReportAllocs()
		for from, to := s, less; b.Loop(); from, to = to, from {
			if err := table.Apply(b.Context(), from, to); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkKernelExchange replaces all source ranges of a frontend, as happens with a list that
// another system maintains.
func BenchmarkKernelExchange(b *testing.B) {
	table, _ := realTable(b)
	states := [2]model.NodeState{benchRanges(3000), benchRangesFrom(3000, 3000)}
	mustSync(b, table, states[0])
	for i := 0; b.Loop(); i++ {
		if err := table.Apply(b.Context(), states[i%2], states[(i+1)%2]); err != nil {
			b.Fatal(err)
		}
	}
}

// TestKernelElementsOfATakenVIPExpire checks that RecordTakeovers adds elements with a lifetime. The elements
// must not count as changes by other programs.
func TestKernelElementsOfATakenVIPExpire(t *testing.T) {
	table, _ := realTable(t)
	vips := []netip.Addr{netip.MustParseAddr("10.0.0.100"), netip.MustParseAddr("fd00::100")}
	state := model.NodeState{VIPs: model.Closed(vips...)}
	if _, err := table.Sync(t.Context(), state); err != nil {
		t.Fatal(err)
	}
	from := map[netip.Addr][]netip.Addr{}
	for _, vip := range vips {
		from[vip] = []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}
	}
	for range 2 {
		if err := table.RecordTakeovers(from); err != nil {
			t.Fatal(err)
		}
	}
	for i, set := range []string{taken4, taken6} {
		listed := nft(t, "list", "set", "inet", DefaultTable, set)
		if !strings.Contains(listed, vips[i].String()) || !strings.Contains(listed, "expires") {
			t.Errorf("%s: %s", set, listed)
		}
	}
	if same, err := table.Verify(t.Context(), state); !same || err != nil {
		t.Errorf("the table counts as changed: %v, error %v", same, err)
	}
}
