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

func routedState(vips ...netip.Addr) model.NodeState {
	state := standbyState()
	state.Routed = vips
	return state
}

func TestARoutedVIPIsOnTheNodeAndNotAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		outcome := apply(t, d, routedState(vip4, vip6))
		if want := []netip.Addr{vip4, vip6}; !slices.Equal(outcome.Routed, want) || !slices.Equal(f.Addresses.Routed(), want) {
			t.Errorf("routers may send %v, and the node has %v, want %v", outcome.Routed, f.Addresses.Routed(), want)
		}
		if bound := f.Bound(); len(bound) > 0 {
			t.Errorf("the VIPs are on the LAN: %v", bound)
		}
		if again := apply(t, d, routedState(vip4, vip6)); again.Writes != 0 {
			t.Errorf("%d writes without a change", again.Writes)
		}
		if outcome := apply(t, d, routedState(vip4)); !slices.Equal(outcome.Routed, []netip.Addr{vip4}) {
			t.Errorf("after a removal routers may send %v", outcome.Routed)
		}
		apply(t, d, standbyState())
		if left := f.Addresses.Routed(); len(left) > 0 {
			t.Errorf("the node still has %v", left)
		}
	})
}

func TestAVIPThatTheKernelRefusesGetsNoRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		f.IPVS.FailOn(func(change ipvs.Change) error {
			if change.Frontend.Addr == vip4 {
				return errors.New("no such scheduler")
			}
			return nil
		})
		outcome, err := f.NewDatapath().Apply(t.Context(), routedState(vip4, vip6), true)
		if err == nil || !slices.Equal(outcome.Routed, []netip.Addr{vip6}) {
			t.Errorf("routers may send %v (%v), want only %v", outcome.Routed, err, vip6)
		}
	})
}

// withoutIPv6 wraps Addresses, and rejects IPv6 addresses on the dummy devices while off is true.
type withoutIPv6 struct {
	Addresses
	off      bool
	attempts int
}

func (w *withoutIPv6) Route(vips []netip.Addr, lifetime time.Duration) (int, error) {
	if !w.off || lifetime == 0 || !slices.Contains(vips, vip6) {
		return w.Addresses.Route(vips, lifetime)
	}
	w.attempts++
	changed, _ := w.Addresses.Route(slices.DeleteFunc(slices.Clone(vips), netip.Addr.Is6), lifetime)
	return changed, model.Failures{vip6: errors.New("IPv6 is disabled")}
}

func (w *withoutIPv6) ConfigureDSR(backends []model.DSRBackend) (int, error) {
	if w.off && len(backends) > 0 {
		return 0, model.Failures{vip6: errors.New("IPv6 is disabled")}
	}
	return 0, nil
}

func datapathWithoutIPv6() (*Datapath, *withoutIPv6) {
	d := NewFakeKernel(nftables.NewFake()).NewDatapath()
	node := &withoutIPv6{Addresses: d.kernel.Addresses, off: true}
	d.kernel.Addresses = node
	return d, node
}

func TestARoutedAddressThatTheKernelRefusesFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, node := datapathWithoutIPv6()
		expect := func(routed ...netip.Addr) {
			t.Helper()
			outcome := apply(t, d, routedState(vip4, vip6))
			if !slices.Equal(outcome.Routed, routed) || (outcome.RoutedFailures[vip6] == nil) != slices.Contains(routed, vip6) {
				t.Errorf("routers may send %v, want %v; failures %v", outcome.Routed, routed, outcome.RoutedFailures)
			}
		}
		expect(vip4)
		expect(vip4)
		if node.attempts != 1 {
			t.Errorf("%d attempts without a pause", node.attempts)
		}
		node.off, d.routedRetryAt = false, time.Time{}
		expect(vip4, vip6)

		// Refresh must not fail because of a rejected routed VIP. It would then skip extending the lifetimes of the
		// Layer 2 VIPs.
		node.off, d.routedRefreshedAt = true, time.Time{}
		if _, _, err := d.Refresh(); err != nil {
			t.Errorf("Refresh fails for one VIP: %v", err)
		}
		expect(vip4)
	})
}

func TestADSRBackendThatTheKernelRefusesFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := datapathWithoutIPv6()
		state := model.NodeState{VIPs: model.Closed(vip4, vip6)}
		for _, vip := range state.VIPs {
			vip.DSRBackends = []model.DSRBackend{{Frontend: model.Frontend{Addr: vip.Addr, Port: 80, Proto: model.TCP}}}
		}
		outcome, err := d.Apply(t.Context(), state, true)
		if err == nil || len(outcome.Failed) != 1 || outcome.Failed[vip6] == nil {
			t.Errorf("failures %v (%v), want only %s", outcome.Failed, err, vip6)
		}
	})
}

func TestConnectionsToARestoredRoutedVIPAreFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, routedState(vip4))
		errFirst := d.FlushLocalConnections()
		before := len(f.Table.Flushed().Bound)
		_, errRemove := f.Addresses.Route(nil, 0) // simulates another program that removes the routed VIPs
		d.routedRefreshedAt = time.Time{}
		_, _, errRefresh := d.Refresh()
		if err := errors.Join(errFirst, errRemove, errRefresh, d.FlushLocalConnections()); err != nil {
			t.Fatal(err)
		}
		if flushed := f.Table.Flushed().Bound[before:]; !slices.Equal(flushed, []netip.Addr{vip4}) {
			t.Errorf("the connections to %v are flushed, want those to %v", flushed, vip4)
		}
	})
}
