package datapath

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// slowKernel returns a node whose kernel takes a millisecond for each write to IPVS.
func slowKernel() (*FakeKernel, *Datapath) {
	f := NewFakeKernel(nftables.NewFake())
	f.IPVS.FailOn(func(ipvs.Change) error { time.Sleep(time.Millisecond); return nil })
	return f, f.NewDatapath()
}

// largeServices returns the virtual services of a VIP with 10 ports and 200 pods. Each generation has other pods.
func largeServices(vip netip.Addr, generation int) (services []model.VirtualService) {
	var backends []string
	for i := range 200 {
		backends = append(backends, fmt.Sprintf("10.244.%d.%d:8080", generation, i))
	}
	for port := range uint16(10) {
		services = append(services, virtualService(vip, 1000+port, backends...))
	}
	return services
}

// finish applies a state until nothing is postponed, and returns the time of the longest Apply.
func finish(t *testing.T, d *Datapath, want model.NodeState) (longest time.Duration) {
	t.Helper()
	for range 1000 {
		started := time.Now()
		outcome := apply(t, d, want)
		longest = max(longest, time.Since(started))
		if outcome.ReapplyAfter == 0 {
			return longest
		}
		time.Sleep(outcome.ReapplyAfter)
	}
	t.Fatal("the datapath never finishes")
	return 0
}

func TestSmallVIPDoesNotWaitForALargeVIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		want := holderState()
		small := want.VIPs.VirtualServices()[1]
		want.VIPs = model.Serving(append(largeServices(vip4, 1), small)...)
		apply(t, d, model.NodeState{})
		outcome := apply(t, d, want)
		has, _, _ := f.IPVS.VirtualService(small.Frontend)
		if !slices.Equal(outcome.Bound, want.Bindings[1:]) || !has.Equal(small) {
			t.Errorf("first bound VIPs are %v, want the small VIP; its server is %v", outcome.Bound, has)
		}
		if longest := finish(t, d, want); longest > 2*ipvsBudget {
			t.Errorf("an Apply took %v", longest)
		}
		services, _ := f.IPVS.VirtualServices()
		if !slices.EqualFunc(services, want.VIPs.VirtualServices(), model.VirtualService.Equal) || len(f.Bound()) != 2 {
			t.Errorf("in the end there are %d servers and %v is bound", len(services), f.Bound())
		}
	})
}

// A virtual service with some of its backends would send open connections to the wrong ones.
func TestBudgetDoesNotSplitANewServiceWithSixtyBackends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		services := largeServices(vip4, 1)
		for i := range services {
			services[i].Backends = services[i].Backends[:60]
			services[i].Scheduler = model.MaglevByPort
		}
		apply(t, d, model.NodeState{})
		apply(t, d, model.NodeState{VIPs: model.Serving(services...)})
		have, _ := f.IPVS.VirtualServices()
		if len(have) == 0 || len(have) == len(services) {
			t.Fatalf("%d of %d virtual services exist, want that the budget ends among them", len(have), len(services))
		}
		for _, service := range have {
			if len(service.Backends) != 60 {
				t.Errorf("%v has %d of 60 backends", service.Frontend, len(service.Backends))
			}
		}
	})
}

func TestAHeldVIPDoesNotWaitForTheVIPsOfOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		want := holderState()
		want.Bindings = want.Bindings[:1]
		withPods := func(pods ...string) model.VIPs {
			services := []model.VirtualService{virtualService(vip4, 80, append(pods, "10.244.9.9:8080")...)}
			for i := range 200 {
				services = append(services, virtualService(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 80, pods...))
			}
			return model.Serving(services...)
		}
		want.VIPs = withPods("10.244.1.1:8080")
		finish(t, d, want)
		time.Sleep(usageWindow)

		want.VIPs = withPods("10.244.1.1:8080", "10.244.2.1:8080")
		outcome := apply(t, d, want)
		held := want.VIPs.Find(vip4).VirtualServices[0]
		if has, _, _ := f.IPVS.VirtualService(held.Frontend); !has.Equal(held) || outcome.ReapplyAfter == 0 {
			t.Errorf("the held VIP has %v, and the next Apply is due after %v; want its new pod, and postponed changes", has, outcome.ReapplyAfter)
		}
	})
}

// A takeover needs no change of IPVS, because standbys have the same services.
func TestTakeoverDoesNotWaitForALargeVIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := slowKernel()
		want := standbyState()
		small := want.VIPs.VirtualServices()[1]
		want.VIPs = model.Serving(append(largeServices(vip4, 1), small)...)
		finish(t, d, want)
		want.VIPs = model.Serving(append(largeServices(vip4, 2), small)...)
		want.Bindings = holderState().Bindings[1:]
		started := time.Now()
		if outcome := apply(t, d, want); len(outcome.Bound) != 1 || time.Since(started) > 3*budgetBesideTakeover {
			t.Errorf("after %v, %v is bound", time.Since(started), outcome.Bound)
		}
	})
}

// The VIP is bound with the IPVS services that already exist, without waiting for the pending changes of its pods.
func TestTakeoverOfALargeVIPDoesNotWaitForItsChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, d := slowKernel()
		want := standbyState()
		want.VIPs = model.Serving(append(largeServices(vip4, 1), want.VIPs.VirtualServices()[1])...)
		finish(t, d, want)
		services := largeServices(vip4, 1)
		for i := range services { // replace every third pod
			pods := slices.Clone(services[i].Backends)
			for j := 0; j < len(pods); j += 3 {
				pods[j].Addr = netip.AddrPortFrom(pods[j].Addr.Addr(), 9090)
			}
			services[i].Backends = pods
		}
		want = withServices(want, services...)
		want.Bindings = holderState().Bindings[:1]
		if outcome := apply(t, d, want); len(outcome.Bound) != 1 || outcome.ReapplyAfter == 0 {
			t.Errorf("%v is bound, and the next Apply follows after %v", outcome.Bound, outcome.ReapplyAfter)
		}
	})
}

// A VIP that changes constantly must not starve a VIP that changes for the first time, even if the second VIP needs
// more writes.
func TestVIPsThatChangeAllTheTimeGoLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		want := standbyState()
		other := want.VIPs.VirtualServices()[1]
		want.VIPs = model.Serving(append(largeServices(vip4, 1), other)...)
		finish(t, d, want)
		for i := range 300 {
			other.Backends = append(slices.Clip(other.Backends), model.Backend{
				Addr: netip.MustParseAddrPort(fmt.Sprintf("[fd00::%d]:80", i)), Weight: 1,
			})
		}
		slices.SortFunc(other.Backends, model.Backend.Compare)
		for generation := range 6 {
			busy := largeServices(vip4, 1)
			for i := range busy {
				busy[i].Backends = busy[i].Backends[:190-generation] // 10 ports × 10 writes, again and again
			}
			want.VIPs = model.Serving(slices.Concat(busy, []model.VirtualService{other})...)
			apply(t, d, want)
		}
		if has, _, _ := f.IPVS.VirtualService(other.Frontend); !has.Equal(other) {
			t.Errorf("the other VIP has %d of %d backends", len(has.Backends), len(other.Backends))
		}
	})
}

// A node that has released a VIP briefly removes its backends to flush their connections (released_vips.go). These writes
// must not delay other VIPs.
func TestReleaseOfALargeVIPDoesNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		want := holderState()
		want.VIPs = model.Serving(append(largeServices(vip4, 1), want.VIPs.VirtualServices()[1])...)
		finish(t, d, want)
		f.addConnections(want.VIPs.VirtualServices()...)
		want.Bindings = nil
		if longest := finish(t, d, want); longest > 3*ipvsBudget {
			t.Errorf("an Apply took %v", longest)
		}
	})
}

func TestANewHolderKeepsItsDSRAddressUntilItsVIPIsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, d := slowKernel()
		apply(t, d, dsrBackendState())
		want := holderState()
		want.VIPs = want.VIPs.With(&model.VIP{Addr: vip4, HasOwnDSRBackend: true, VirtualServices: largeServices(vip4, 1)})
		if outcome := apply(t, d, want); model.Binds(outcome.Bound, vip4) || len(f.Addresses.DSRBackends()) != 1 {
			t.Errorf("while IPVS is built, %v are bound, and the DSR addresses are %v", outcome.Bound, f.Addresses.DSRBackends())
		}
		finish(t, d, want)
		if !model.Binds(f.Bound(), vip4) || len(f.Addresses.DSRBackends()) != 0 {
			t.Errorf("in the end %v are bound, and the DSR addresses are %v", f.Bound(), f.Addresses.DSRBackends())
		}
	})
}

func TestOnlyMarksThatFairleadHasUsedAreItsOwn(t *testing.T) {
	used, foreign := serviceProxyPort.Outside().Mark, serviceProxyPort.Outside().Mark+2
	marked := func(mark model.Mark) model.VirtualService {
		return model.VirtualService{Frontend: model.Frontend{Addr: netip.IPv4Unspecified(), Mark: mark}}
	}
	own := newMarkSet()
	own.addFromServices([]model.VirtualService{marked(used), {Frontend: serviceProxyPort}})
	got := own.filterOwnServices([]model.VirtualService{marked(used), marked(foreign), marked(1)})
	if !slices.EqualFunc(got, []model.VirtualService{marked(used)}, model.VirtualService.Equal) {
		t.Errorf("these virtual services count as Fairlead's: %v, want only the mark %#x", got, used)
	}
}

// IPVS gives a packet whose mark has no service to the service with the VIP's address, which hides the client's IP.
func TestARepairRestoresServicesWithMarksFirst(t *testing.T) {
	byAddress := virtualService(vip4, 80, "10.244.2.2:8080")
	outside, decap := byAddress, byAddress
	outside.Frontend, decap.Frontend = byAddress.Outside(), byAddress.Decap()
	want := model.NodeState{VIPs: model.Serving(byAddress, outside, decap)}
	f := NewFakeKernel(nftables.NewFake())
	d := f.NewDatapath()
	apply(t, d, want)
	for _, service := range want.VIPs.VirtualServices() {
		f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: service.Frontend})
	}
	f.IPVS.Writes()
	d.Invalidate(LayerIPVS)
	apply(t, d, want)
	got := slices.Compact(model.Map(f.IPVS.Writes(), func(c ipvs.Change) model.Frontend { return c.Frontend }))
	if order := []model.Frontend{outside.Frontend, decap.Frontend, byAddress.Frontend}; !slices.Equal(got, order) {
		t.Errorf("the services were restored in the order %+v, want %+v", got, order)
	}
}
