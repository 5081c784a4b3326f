package datapath

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// faultyKernel wraps the fake layers. The method with the name in failing returns an error.
type faultyKernel struct {
	failing string
}

func (k *faultyKernel) errorOf(method string) error {
	if k.failing == method {
		return errors.New(method + " fails")
	}
	return nil
}

func (k *faultyKernel) newDatapath(f *FakeKernel) *Datapath {
	d := f.NewDatapath()
	f.IPVS.FailOn(func(ipvs.Change) error { return k.errorOf("IPVS.Apply") })
	d.kernel.IPVS, d.kernel.Addresses, d.kernel.Sysctls = faultyIPVS{f.IPVS, k}, faultyAddresses{f.Addresses, k}, faultySysctls{f.Sysctls, k}
	return d
}

type faultyIPVS struct {
	IPVS
	*faultyKernel
}

func (k faultyIPVS) VirtualServices() ([]model.VirtualService, error) {
	services, _ := k.IPVS.VirtualServices()
	if k.failing == "repeat" {
		return slices.Concat(services, services), nil
	}
	return services, k.errorOf("VirtualServices")
}

func (k faultyIPVS) VirtualService(f model.Frontend) (model.VirtualService, bool, error) {
	service, found, _ := k.IPVS.VirtualService(f)
	return service, found, k.errorOf("VirtualService")
}

type faultyAddresses struct {
	Addresses
	*faultyKernel
}

func (k faultyAddresses) StillBound([]model.Binding) bool { return false }

func (k faultyAddresses) Bound() ([]model.Binding, error) {
	if err := k.errorOf("Bound"); err != nil {
		return nil, err
	}
	return k.Addresses.Bound()
}

func (k faultyAddresses) Route(vips []netip.Addr, lifetime time.Duration) (int, error) {
	if err := k.errorOf("Route"); err != nil {
		return 0, err
	}
	return k.Addresses.Route(vips, lifetime)
}

func (k faultyAddresses) RoutedAddresses() ([]netip.Addr, error) {
	if err := k.errorOf("RoutedAddresses"); err != nil {
		return nil, err
	}
	return k.Addresses.RoutedAddresses()
}

type faultySysctls struct {
	Sysctls
	*faultyKernel
}

func (k faultySysctls) Apply() ([]string, error) { return nil, k.errorOf("Sysctls.Apply") }

// withOtherBackends returns routedState for both VIPs after all pods were replaced.
func withOtherBackends() model.NodeState {
	return withServices(routedState(vip4, vip6), virtualService(vip4, 80, "10.244.3.2:8080"), virtualService(vip6, 80, "[fd00:244:3::2]:8080"))
}

func TestARoutedVIPKeepsItsRouteIfTheKernelFails(t *testing.T) {
	for _, method := range []string{"Sysctls.Apply", "Bound", "VirtualServices", "VirtualService", "IPVS.Apply", "Route"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, kernel, want := NewFakeKernel(nftables.NewFake()), &faultyKernel{}, withOtherBackends()
				d := kernel.newDatapath(f)
				apply(t, d, routedState(vip4, vip6))
				kernel.failing = method
				if method != "VirtualService" {
					d.Invalidate(Layers...)
				}
				outcome, err := d.Apply(t.Context(), want, true)
				if err == nil || !slices.Equal(outcome.Routed, want.Routed) || !slices.Equal(f.Addresses.Routed(), want.Routed) {
					t.Errorf("routers may send %v, and the node has %v (error: %v), want %v", outcome.Routed, f.Addresses.Routed(), err, want.Routed)
				}
				if open := f.Table.Open(); len(open) != 2 {
					t.Errorf("the open ports are %v, want both", open)
				}
			})
		})
	}
}

func TestARestartedSpeakerKeepsRoutedVIPsIfTheKernelFails(t *testing.T) {
	for _, method := range []string{"VirtualServices", "IPVS.Apply", "RoutedAddresses"} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, want := NewFakeKernel(nftables.NewFake()), withOtherBackends()
				apply(t, f.NewDatapath(), routedState(vip4, vip6))
				_, err := (&faultyKernel{method}).newDatapath(f).Apply(t.Context(), want, true)
				if err == nil || !slices.Equal(f.Addresses.Routed(), want.Routed) {
					t.Errorf("the node has %v (error: %v), want %v", f.Addresses.Routed(), err, want.Routed)
				}
			})
		})
	}
}

func TestARoutedVIPKeepsItsRouteDuringALargeChange(t *testing.T) {
	for name, restarts := range map[string]bool{"in a running speaker": false, "in the first Apply after a restart": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, d := slowKernel()
				want := model.NodeState{VIPs: model.Serving(largeServices(vip4, 1)...), Routed: []netip.Addr{vip4}}
				if outcome := apply(t, d, want); len(outcome.Routed) > 0 {
					t.Error("a new VIP gets its route before it has backends")
				}
				finish(t, d, want)
				if restarts {
					d = f.NewDatapath()
				}
				want.VIPs = model.Serving(largeServices(vip4, 2)...)
				if outcome := apply(t, d, want); outcome.ReapplyAfter == 0 || !slices.Equal(outcome.Routed, want.Routed) {
					t.Errorf("the routed VIPs are %v, and the rest follows after %v", outcome.Routed, outcome.ReapplyAfter)
				}
			})
		})
	}
}

func TestARoutedVIPLosesItsRouteWhenItNoLongerServes(t *testing.T) {
	for method, damage := range map[string]func(*FakeKernel){
		"Route": func(*FakeKernel) { time.Sleep(RoutedLifetime - time.Second) }, // the address is about to expire
		"IPVS.Apply": func(f *FakeKernel) {
			_, _ = f.IPVS.Apply([]ipvs.Change{{Op: ipvs.DeleteService, Frontend: virtualService(vip4, 80).Frontend}})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, kernel := NewFakeKernel(nftables.NewFake()), &faultyKernel{}
			d := kernel.newDatapath(f)
			apply(t, d, routedState(vip4))
			damage(f)
			kernel.failing = method
			d.Invalidate(Layers...)
			if outcome, _ := d.Apply(t.Context(), routedState(vip4), true); len(outcome.Routed) > 0 {
				t.Errorf("%s fails, and routers may still send %v", method, outcome.Routed)
			}
		})
	}
}

func TestAServiceThatIPVSListsTwiceIsNotDeleted(t *testing.T) {
	f := NewFakeKernel(nftables.NewFake())
	d := (&faultyKernel{"repeat"}).newDatapath(f)
	apply(t, d, holderState())
	f.IPVS.Writes()
	d.Invalidate(LayerIPVS)
	apply(t, d, holderState())
	if writes := f.IPVS.Writes(); len(writes) > 0 {
		t.Errorf("the writes are %v, want none", writes)
	}
}

// countingRefreshes counts how often the lifetimes of bound VIPs are extended.
type countingRefreshes struct {
	Addresses
	count int
}

func (c *countingRefreshes) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	c.count++
	return c.Addresses.Refresh(bindings, lifetime)
}

func TestAFailedReadLetsNoBoundVIPExpire(t *testing.T) {
	for _, method := range []string{"Bound", "Route"} {
		synctest.Test(t, func(t *testing.T) {
			kernel, want := &faultyKernel{}, holderState()
			want.Routed = []netip.Addr{vip4}
			d := kernel.newDatapath(NewFakeKernel(nftables.NewFake()))
			addresses := &countingRefreshes{Addresses: d.kernel.Addresses}
			d.kernel.Addresses = addresses
			apply(t, d, want)
			const refreshes = 10
			failures := 0
			for range refreshes {
				if _, _, err := d.Refresh(); err != nil {
					failures++
				}
				kernel.failing = method
				time.Sleep(time.Second)
			}
			if failures == 0 || addresses.count != refreshes {
				t.Errorf("%s failed %d times, and the lifetimes were extended %d times, want %d", method, failures, addresses.count, refreshes)
			}
		})
	}
}

func TestAServingVIPClosesOnlyIfItsRejectedRulesBlockMoreClients(t *testing.T) {
	stateWith := func(port uint16, backend string, networks model.Networks) model.NodeState {
		service := virtualService(vip4, port, backend)
		state := model.NodeState{VIPs: model.Serving(service), Routed: []netip.Addr{vip4}}
		state.VIPs[0].SourceRanges = []model.SourceRanges{{Frontend: service.Frontend, Networks: networks}}
		state.VIPs[0].SNATs = []model.SNAT{{VIP: vip4, Proto: model.TCP, Backend: service.Backends[0].Addr, Source: model.FromClient}}
		return state
	}
	const oldPod, newPod = "10.244.1.2:8080", "10.244.3.2:8080"
	for name, test := range map[string]struct {
		want                model.NodeState
		losesTable, remains bool
	}{
		"another pod":                {want: stateWith(80, newPod, "10.0.0.0/16"), remains: true},
		"a wider range":              {want: stateWith(80, newPod, "10.0.0.0/8"), remains: true},
		"a narrower range":           {want: stateWith(80, newPod, "10.0.0.0/24")},
		"another port":               {want: stateWith(81, newPod, "10.0.0.0/16")},
		"the old rules are rejected": {want: stateWith(80, newPod, "10.0.0.0/16"), losesTable: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := NewFakeKernel(nftables.NewFake())
				d := f.NewDatapath()
				apply(t, d, stateWith(80, oldPod, "10.0.0.0/16"))
				f.Table.Refuse(func(state model.NodeState) error {
					if vip := state.VIPs.Find(vip4); vip != nil && len(vip.SourceRanges) > 0 {
						return errors.New("cannot allocate memory")
					}
					return nil
				})
				if test.losesTable {
					f.Table.Vanish()
					d.Invalidate(Layers...)
				}
				for range 2 {
					outcome, _ := d.Apply(t.Context(), test.want, true)
					if !outcome.OnlyRejections || (len(outcome.Routed) > 0) != test.remains || (len(f.Table.Open()) > 0) != test.remains {
						t.Errorf("routers may send %v, the open ports are %v, and the failures are %v", outcome.Routed, f.Table.Open(), outcome.Failed)
					}
					time.Sleep(2 * minBackoff)
				}
				f.Table.Refuse(nil)
				if outcome := apply(t, d, test.want); len(outcome.Routed) != 1 || len(outcome.Failed) > 0 {
					t.Errorf("after the retry routers may send %v, and the failures are %v", outcome.Routed, outcome.Failed)
				}
			})
		})
	}
}
