package nftables

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func openedRecord(t *testing.T, name string) *Record {
	t.Helper()
	record, err := OpenRecord(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(record.Close)
	return record
}

func TestKernelRecordsFollowTheTableOfAnotherProgram(t *testing.T) {
	table, _ := realTable(t)
	served, writer, yielded := openedRecord(t, DefaultTable), openedRecord(t, YieldedTable), openedRecord(t, YieldedTable)
	both := []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	for _, want := range [][]netip.Addr{nil, both, both[1:], nil} {
		mustSync(t, table, model.NodeState{VIPs: model.Closed(want...)})
		if err := writer.Set(t.Context(), want); err != nil {
			t.Fatal(err)
		}
		for _, record := range []*Record{served, yielded} {
			if got, err := record.VIPs(t.Context()); err != nil || !slices.Equal(got, want) {
				t.Errorf("table %s has %v, want %v; error %v", record.table.name, got, want, err)
			}
		}
		if exists, err := Exists(t.Context(), YieldedTable); err != nil || exists != (len(want) > 0) {
			t.Errorf("with %v the table exists: %v; error %v", want, exists, err)
		}
	}
}
