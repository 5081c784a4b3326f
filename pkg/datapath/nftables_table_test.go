package datapath

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// countingTable counts how often the nftables table is read.
type countingTable struct {
	*nftables.Fake
	reads int
}

func (c *countingTable) Sync(ctx context.Context, want model.NodeState) (bool, error) {
	c.reads++
	return c.Fake.Sync(ctx, want)
}

// TestNftablesTableIsReadOnceAtStart applies a state before and a state after the holders are
// known. Only a change by another program causes a second read of the table.
func TestNftablesTableIsReadOnceAtStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, distrust := range []bool{false, true} {
			f := NewFakeKernel(nftables.NewFake())
			apply(t, f.NewDatapath(), withMixedSNAT(standbyState()))
			d := f.NewDatapath()
			table := &countingTable{Fake: f.Table}
			d.kernel.Table = table
			if _, err := d.Apply(context.Background(), standbyState(), false); err != nil {
				t.Fatal(err)
			}
			want := 1
			if distrust {
				f.Table.Vanish()
				d.Invalidate(Layers...)
				want++
			}
			apply(t, d, holderState())
			if bound := f.Bound(); table.reads != want || len(bound) != 2 {
				t.Errorf(
					"distrust %v: the table was read %d times, not %d; bound: %v",
					distrust,
					table.reads,
					want,
					bound,
				)
			}
			if intact, err := d.kernel.Table.Verify(context.Background(), d.tableContent); !intact ||
				err != nil {
				t.Errorf("distrust %v: the table is not as wanted: %v", distrust, err)
			}
		}
	})
}
