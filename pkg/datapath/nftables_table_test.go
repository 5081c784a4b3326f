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

// A new connection must not reach a terminating pod, which may have closed its port.
func TestSYNsAreDivertedUntilTheTerminatingPodHasLostItsWeight(t *testing.T) {
	outside := virtualService(vip4, 80, "10.244.1.2:8080", "10.244.2.2:8080")
	port := outside.Frontend
	syns := virtualService(vip4, 80, "10.244.1.2:8080", "10.244.2.2:8080")
	syns.Backends[0].Weight = 0
	outside.Frontend, syns.Frontend = port.Outside(), port.ForSYNs()
	diverting := withServices(holderState(), outside, syns)
	diverting.VIPs[0].DivertedSYNs = []model.Frontend{port}
	f := NewFakeKernel(nftables.NewFake())
	d := f.NewDatapath()
	apply(t, d, diverting)

	f.Table.Refuse(func(next model.NodeState) error {
		service, _, _ := f.IPVS.VirtualService(port.Outside())
		if len(next.VIPs[0].DivertedSYNs) == 0 && service.Backends[0].Weight > 0 {
			t.Error("the diversion ends while the pod has its weight")
		}
		return nil
	})
	outside.Backends = syns.Backends
	apply(t, d, withServices(holderState(), outside, syns))
	if diverted := f.Table.State().VIPs[0].DivertedSYNs; len(diverted) > 0 {
		t.Errorf("the SYNs of %v are still diverted", diverted)
	}
}

// nftables is written before IPVS, which would masquerade the new connections to its old backends meanwhile.
func TestOutsideClientsAreNotMasqueradedWhileIPVSChanges(t *testing.T) {
	first, second := virtualService(vip4, 80, "10.244.1.2:8080"), virtualService(vip4, 80, "10.244.2.2:8080")
	port, none := first.Frontend, virtualService(vip4, 80)
	outside := func(s model.VirtualService) model.VirtualService {
		s.Frontend = port.Outside()
		return s
	}
	local, awaiting := withServices(holderState(), first), withServices(holderState(), first)
	local.VIPs[0].SNATs = []model.SNAT{{VIP: port.Addr, Proto: port.Proto, Backend: first.Backends[0].Addr, Source: model.FromClient}}
	awaiting.VIPs[0].AwaitingPod, awaiting.Uplinks = []model.Frontend{port}, []string{"eth0"}
	for name, test := range map[string]struct {
		from, to model.NodeState
		isSafe   func(model.NodeState) bool
	}{
		"a local pod leaves": {local, withServices(holderState(), second), func(s model.NodeState) bool { return len(s.VIPs[0].SNATs) > 0 }},
		"a local pod arrives": {awaiting, withServices(holderState(), second), func(s model.NodeState) bool {
			return len(s.VIPs[0].AwaitingPod) > 0 && len(s.Uplinks) > 0
		}},
		"the first pod starts": {withServices(holderState(), none, outside(none)), withServices(holderState(), second, outside(second)),
			func(s model.NodeState) bool {
				marked, _ := s.VIPs[0].VirtualService(port.Outside())
				return marked.TakesConnections()
			}},
	} {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, test.from)
		duringChange := f.Table.State()
		f.Table.Refuse(func(next model.NodeState) error {
			if service, _, _ := f.IPVS.VirtualService(port); !service.Equal(second) {
				duringChange = next
			}
			return nil
		})
		apply(t, d, test.to)
		if !test.isSafe(duringChange) {
			t.Errorf("%s: while IPVS changes, the table has %+v", name, *duringChange.VIPs[0])
		}
	}
}
