package datapath

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// countingIPVS wraps the fake IPVS, and counts how often all services are read.
type countingIPVS struct {
	*ipvs.Fake
	count int
}

func (l *countingIPVS) VirtualServices() ([]model.VirtualService, error) {
	l.count++
	return l.Fake.VirtualServices()
}

// withMissingScheduler returns a holder's state. The kernel lacks the scheduler of vip4.
func withMissingScheduler() model.NodeState {
	state := holderState()
	state.VIPs[0].VirtualServices[0].Scheduler = model.Scheduler{Name: "lc"}
	return state
}

// TestVIPRejectedByIPVSIsRetriedWithBackoff also checks that the rejection costs other VIPs nothing:
// all their changes go on, and the datapath does not read the whole kernel state again.
func TestVIPRejectedByIPVSIsRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		f.IPVS.RemoveSchedulers("lc")
		d := f.NewDatapath()
		services, table := &countingIPVS{Fake: f.IPVS}, &countingTable{Fake: f.Table}
		d.kernel.IPVS, d.kernel.Table = services, table
		var waits []time.Duration
		var failed time.Time
		want := withMissingScheduler()
		for started := time.Now(); time.Since(started) < 30*time.Minute; time.Sleep(time.Second) {
			backend := []string{"[fd00:244:1::2]:8080", "[fd00:244:1::3]:8080"}[len(waits)%2]
			want = withServices(want, virtualService(vip6, 80, backend))
			outcome, err := d.Apply(context.Background(), want, true)
			if err != nil {
				waits, failed = append(waits, time.Since(failed)), time.Now()
			}
			if outcome.OnlyRejections != (err != nil) {
				t.Fatalf("the error is %v, and OnlyRejections %t", err, outcome.OnlyRejections)
			}
			if outcome.Failed[vip4] == nil || !slices.Equal(outcome.Bound, want.Bindings[1:]) {
				t.Fatalf(
					"failed %v, bound %v, want only %s to fail",
					outcome.Failed,
					outcome.Bound,
					vip4,
				)
			}
			has, _, _ := f.IPVS.VirtualService(want.VIPs.VirtualServices()[1].Frontend)
			if !has.Equal(want.VIPs.VirtualServices()[1]) {
				t.Fatalf("the other VIP has %v, want %v", has, want.VIPs.VirtualServices()[1])
			}
		}
		growing := []time.Duration{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300}
		for i := range growing {
			growing[i] *= time.Second
		}
		if !slices.Equal(waits[1:len(growing)+1], growing) {
			t.Errorf("the waits between attempts are %v, want %v", waits[1:], growing)
		}
		if services.count != 1 || table.reads != 1 {
			t.Errorf("the IPVS services were read %d times, the table %d times, want once each",
				services.count, table.reads)
		}
		f.IPVS.RemoveSchedulers()
		want = withServices(want, holderState().VIPs.VirtualServices()[0])
		if outcome := apply(t, d, want); len(outcome.Bound) != 2 || len(outcome.Failed) != 0 {
			t.Errorf("with another scheduler: bound %v, failed %v", outcome.Bound, outcome.Failed)
		}
	})
}

// TestBoundVIPKeepsItsServicesIfIPVSRejectsAChange also adds a port without a virtual service. The port
// must stay closed, because the host itself may listen on the port.
func TestBoundVIPKeepsItsServicesIfIPVSRejectsAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		f.IPVS.RemoveSchedulers("lc")
		d := f.NewDatapath()
		apply(t, d, holderState())
		more := withMissingScheduler()
		ssh := virtualService(vip4, 22, "10.244.1.2:2222")
		ssh.Scheduler = model.Scheduler{Name: "lc"}
		more = withServices(more, ssh)
		outcome, err := d.Apply(context.Background(), more, true)
		if err == nil || len(outcome.Bound) != 2 {
			t.Errorf("error %v, bound %v", err, outcome.Bound)
		}
		want := []model.Frontend{more.VIPs.VirtualServices()[1].Frontend, more.VIPs.VirtualServices()[2].Frontend}
		if open := f.Table.Open(); !slices.Equal(open, want) {
			t.Errorf("open ports are %v, want the ports with servers: %v", open, want)
		}
		if has, _, _ := f.IPVS.VirtualService(more.VIPs.VirtualServices()[1].Frontend); !has.Equal(holderState().VIPs.VirtualServices()[0]) {
			t.Errorf("the VIP has server %v, want its old server", has)
		}
	})
}

// TestOnlyTheVIPRejectedByNftablesIsClosed also expects the release of the VIP, so that another
// node may become the holder.
func TestOnlyTheVIPRejectedByNftablesIsClosed(t *testing.T) {
	for name, before := range map[string]*model.NodeState{
		"rejected by the first Apply": nil, "rejected after an empty state": {},
		"rejected as a change of bound VIPs": new(holderState()),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := NewFakeKernel(nftables.NewFake())
				d := f.NewDatapath()
				if before != nil {
					apply(t, d, *before)
				}
				impossible := errors.New("impossible element")
				f.Table.Refuse(func(state model.NodeState) error {
					if vip := state.VIPs.Find(vip4); vip != nil && len(vip.SourceRanges) > 0 {
						return impossible
					}
					return nil
				})
				want := holderState()
				want.VIPs[0].SourceRanges = []model.SourceRanges{
					{Frontend: want.VIPs.VirtualServices()[0].Frontend, Networks: "10.0.0.0/8"},
				}
				want = withServices(want, virtualService(vip6, 80, "[fd00:244:1::3]:8080"))
				outcome, err := d.Apply(context.Background(), want, true)
				rejected := errors.Is(err, impossible) && errors.Is(outcome.Failed[vip4], impossible)
				if !rejected || len(outcome.Failed) != 1 {
					t.Errorf("error %v, failed %v", err, outcome.Failed)
				}
				bound := f.Bound()
				if !slices.Equal(bound, want.Bindings[1:]) || !slices.Equal(outcome.Bound, bound) {
					t.Errorf("bound %v, reported as bound %v, want the other VIP", bound,
						outcome.Bound)
				}
				services, _ := f.IPVS.VirtualServices()
				if len(services) != 1 || !services[0].Equal(want.VIPs.VirtualServices()[1]) {
					t.Errorf("IPVS has %v, want %v", services, want.VIPs.VirtualServices()[1])
				}
				if table := f.Table.State(); len(table.VIPs) != 2 || len(f.Table.Open()) != 1 {
					t.Errorf("the table has %+v, want the rejected VIP closed and recorded", table)
				}
				f.Table.Refuse(nil)
				time.Sleep(minBackoff)
				outcome = apply(t, d, want)
				if len(outcome.Bound) != 2 || len(outcome.Failed) != 0 {
					t.Errorf("after the retry bound VIPs are %v, failed %v", outcome.Bound,
						outcome.Failed)
				}
			})
		})
	}
}

// TestFailedBindCausesNoRereadOfOtherLayers checks that the datapath reads only the
// addresses again.
func TestFailedBindCausesNoRereadOfOtherLayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		services, table := &countingIPVS{Fake: f.IPVS}, &countingTable{Fake: f.Table}
		d.kernel.IPVS, d.kernel.Table = services, table
		f.Addresses.FailOn(func(b model.Binding) error {
			if b.Addr == vip4 {
				return errors.New("no memory")
			}
			return nil
		})
		for range 3 {
			outcome, err := d.Apply(context.Background(), holderState(), true)
			if err == nil || len(outcome.Failed) != 1 {
				t.Errorf("error %v, failed %v", err, outcome.Failed)
			}
		}
		f.Addresses.FailOn(nil)
		if outcome := apply(t, d, holderState()); len(outcome.Bound) != 2 {
			t.Errorf("after the retry bound VIPs are %v, want both", outcome.Bound)
		}
		if services.count != 1 || table.reads != 1 {
			t.Errorf("the IPVS services were read %d times, the table %d times, want once each",
				services.count, table.reads)
		}
	})
}
