package nftables

import (
	"errors"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// fakeFingerprints simulates a kernel whose rules other programs can change.
type fakeFingerprints struct {
	generationNumber uint32
	chains           []useCount
	useCountCalls    int // calls of useCounts
	err              error
}

func (f *fakeFingerprints) generation() (uint32, error) { return f.generationNumber, f.err }

func (f *fakeFingerprints) useCounts() ([]useCount, error) {
	f.useCountCalls++
	return f.chains, f.err
}

func TestIntactListsChainsOnlyAfterARuleChange(t *testing.T) {
	table, _, _ := newFake()
	kernel := &fakeFingerprints{generationNumber: 7, chains: []useCount{{"vip4", 3, 5}}}
	table.reader = kernel
	intact := func(want bool) {
		t.Helper()
		if got, err := table.Intact(); got != want || err != nil {
			t.Errorf("intact %v, error %v; want %v", got, err, want)
		}
	}
	intact(true) // nothing is known yet
	mustSync(t, table, example)
	kernel.useCountCalls = 0
	intact(true)
	if kernel.useCountCalls != 0 {
		t.Error("the chains were listed although no rule changed")
	}
	kernel.generationNumber++
	intact(true)
	intact(true)
	if kernel.useCountCalls != 1 {
		t.Errorf("after one foreign change the chains were listed %d times, want 1",
			kernel.useCountCalls)
	}
	kernel.generationNumber, kernel.chains = 9, []useCount{{"vip4", 3, 0}}
	intact(false)
	kernel.chains = nil
	intact(false)
	kernel.err = errors.New("no answer")
	if got, err := table.Intact(); !got || err == nil {
		t.Errorf("without an answer: intact %v, error %v", got, err)
	}
}

func TestKernelIntactDetectsForeignChanges(t *testing.T) {
	for name, test := range map[string]struct {
		intact  bool
		command []string
	}{
		"another table is added": {true, []string{"add", "table", "ip", "kube-proxy"}},
		"our table is deleted":   {false, []string{"delete", "table", "inet", DefaultTable}},
		"all rules are flushed":  {false, []string{"flush", "ruleset"}},
		"our rules are flushed":  {false, []string{"flush", "table", "inet", DefaultTable}},
		"one chain is flushed": {false, []string{"flush", "chain", "inet", DefaultTable,
			"nat-postrouting"}},
		"a rule is added to a chain": {false, []string{"add", "rule", "inet", DefaultTable, "vip4",
			"accept"}},
		"Apply changes elements": {true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			table, _ := realTable(t)
			mustSync(t, table, example)
			if intact, err := table.Intact(); !intact || err != nil {
				t.Fatalf("after a Sync: intact %v, error %v", intact, err)
			}
			if test.command != nil {
				nft(t, test.command...)
			} else if err := table.Apply(t.Context(), example,
				model.NodeState{VIPs: model.Closed(addrs("10.0.0.101")...)}); err != nil {
				t.Fatal(err)
			}
			if intact, err := table.Intact(); intact != test.intact || err != nil {
				t.Errorf("intact %v, error %v; want %v", intact, err, test.intact)
			}
			mustSync(t, table, example)
			if intact, err := table.Intact(); !intact || err != nil {
				t.Errorf("after a second Sync: intact %v, error %v", intact, err)
			}
		})
	}
}

// TestKernelIntactDetectsAReplacedTable replaces the table by another table with the same
// numbers of rules.
func TestKernelIntactDetectsAReplacedTable(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, example)
	before := table.lastFingerprint.useCounts
	same, _ := contentOf(example)
	if err := table.recreate(same, commit); err != nil {
		t.Fatal(err)
	}
	if intact, err := table.Intact(); intact || err != nil {
		t.Errorf("intact %v, error %v, with chains %v before", intact, err, before)
	}
}

func TestKernelVerifyReadsTheTableOnlyAfterForeignChanges(t *testing.T) {
	table, count := realTable(t)
	verify := func(when string, state model.NodeState, want, reads bool) {
		t.Helper()
		count.reads = 0
		if got, err := table.Verify(t.Context(), state); got != want || err != nil {
			t.Errorf("%s: as wanted %v, error %v; want %v", when, got, err, want)
		}
		if (count.reads > 0) != reads {
			t.Errorf("%s: the table was read %d times", when, count.reads)
		}
	}
	verify("before the first Sync", example, true, false)
	mustSync(t, table, example)
	verify("after the first Sync", example, true, false)
	less := example
	less.VIPs = example.VIPs.With(example.VIPs[0].WithVirtualServices(nil))
	if err := table.Apply(t.Context(), example, less); err != nil {
		t.Fatal(err)
	}
	verify("after an Apply", less, true, false)
	nft(t, "add", "table", "ip", "foreign")
	verify("after another program added a table", less, true, true)
	verify("without another change", less, true, false)
	nft(t, "add", "table", "ip", "other")
	if err := table.Apply(t.Context(), less, example); err != nil {
		t.Fatal(err)
	}
	verify("after a foreign change and an Apply", example, true, true)
	nft(t, "delete", "element", "inet", DefaultTable, "vips4", "{ 10.0.0.100 }")
	verify("without an element", example, false, true)
	if intact, err := table.Intact(); !intact || err != nil {
		t.Errorf("without an element: intact %v, error %v; want true", intact, err)
	}
	if !mustSync(t, table, example) {
		t.Error("Sync did not restore the element")
	}
	nft(t, "add", "element", "inet", DefaultTable, "services4", "{ 10.0.0.100 . tcp . 22 }")
	verify("with an additional element", example, false, true)
	nft(t, "delete", "table", "inet", DefaultTable)
	verify("without the table", example, false, true)
}

func TestKernelVerifyDetectsChangesOfTheOutsideTable(t *testing.T) {
	netnstest.Enter(t)
	o, err := NewOutside(inside...)
	if err != nil {
		t.Fatal(err)
	}
	want := model.Closed(addrs("10.0.0.1", "fd00::1")...)
	if _, err := o.Sync(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		command []string
		want    bool
	}{
		{[]string{"add", "table", "ip", "foreign"}, true},
		{[]string{"delete", "element", "inet", OutsideTable, "vips4", "{ 10.0.0.1 }"}, false},
		{[]string{"add", "element", "inet", OutsideTable, "vips4", "{ 10.0.0.1 }"}, true},
		{[]string{"flush", "chain", "inet", OutsideTable, "filter-output"}, false},
	} {
		nft(t, test.command...)
		if got, err := o.Verify(t.Context(), want); got != test.want || err != nil {
			t.Errorf("after nft %v: as wanted %v, error %v; want %v", test.command, got, err,
				test.want)
		}
	}
}
