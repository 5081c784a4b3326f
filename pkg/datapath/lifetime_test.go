package datapath

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// asHolder runs a test in virtual time, on a node that has just bound and refreshed one VIP of each family.
func asHolder(t *testing.T, test func(*testing.T, *FakeKernel, *Datapath)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, holderState())
		mustRefresh(t, d)
		test(t, f, d)
	})
}

func mustRefresh(t *testing.T, d *Datapath) {
	t.Helper()
	if _, _, err := d.Refresh(); err != nil {
		t.Fatal(err)
	}
}

func (f *FakeKernel) wantLifetimes(t *testing.T, want ...time.Duration) {
	t.Helper()
	for i, binding := range holderState().Bindings {
		if got := f.Addresses.Lifetime(binding); got != want[i] {
			t.Errorf("%v lives for %v, want %v", binding.Addr, got, want[i])
		}
	}
}

func TestOnlyVIPsWithoutAStandbyLiveLong(t *testing.T) {
	const short, long = 3 * time.Second, 30 * time.Second
	for name, test := range map[string]struct {
		longLived    []netip.Addr
		isolated     bool
		want4, want6 time.Duration
	}{
		"none":           {nil, false, short, short},
		"IPv4":           {[]netip.Addr{vip4}, false, long, short},
		"IPv6":           {[]netip.Addr{vip6}, false, short, long},
		"both":           {[]netip.Addr{vip4, vip6}, false, long, long},
		"one, isolated":  {[]netip.Addr{vip4}, true, short, short},
		"both, isolated": {[]netip.Addr{vip4, vip6}, true, long, long},
	} {
		t.Run(name, func(t *testing.T) {
			asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
				d.kernel.Isolated = test.isolated
				d.SetLongLived(model.SetOf(test.longLived))
				mustRefresh(t, d)
				f.wantLifetimes(t, test.want4, test.want6)
			})
		})
	}
}

func TestALongLivedVIPOutlastsASlowImagePull(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		const grace = 32 * time.Second
		d.SetLongLived(map[netip.Addr]bool{vip4: true})
		if err := d.ExtendLifetimes(holderState().Bindings, grace); err != nil {
			t.Fatal(err)
		}
		f.wantLifetimes(t, 2*time.Minute, grace)
	})
}

func TestNoVIPIsProlongedAfterTheAnnounceTime(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		f.RemainingAnnounceTime = 0
		d.SetLongLived(map[netip.Addr]bool{vip4: true})
		mustRefresh(t, d)
		f.wantLifetimes(t, 3*time.Second, 3*time.Second)
	})
}

func TestAVIPThatCannotBeRestoredCostsNoOtherItsLifetime(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		f.Addresses.Expire(holderState().Bindings[0])
		f.Addresses.FailOn(func(b model.Binding) error {
			if b.Addr == vip4 {
				return errors.New("no buffer space")
			}
			return nil
		})
		f.RemainingAnnounceTime = 4 * time.Second
		if _, complete, err := d.Refresh(); complete || err == nil {
			t.Errorf("all VIPs present: %v, error %v", complete, err)
		}
		f.wantLifetimes(t, 0, 4*time.Second)
	})
}

// A late Refresh flushes the node's own connections to its VIPs. When a node holds a VIP again after a break, its first
// Refresh must not count as late.
func TestAReturningHolderFlushesItsConnectionsOnlyOnce(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		flushed := func() int {
			if err := d.FlushLocalConnections(); err != nil {
				t.Fatal(err)
			}
			return len(f.Table.Flushed().Bound)
		}
		apply(t, d, standbyState())
		mustRefresh(t, d)
		time.Sleep(time.Minute)
		apply(t, d, holderState())
		before := flushed()
		mustRefresh(t, d)
		if again := flushed() - before; again > 0 {
			t.Errorf("the first Refresh flushes %d VIPs again", again)
		}
	})
}

// unlistable fails every call that lists the addresses, so that a test notices this call, which is slow with thousands
// of addresses.
type unlistable struct{ *netif.Fake }

func (unlistable) Bound() ([]model.Binding, error) {
	return nil, errors.New("the addresses were listed")
}

func TestRefreshListsNoAddressesAtRest(t *testing.T) {
	for _, state := range []model.NodeState{holderState(), standbyState()} {
		asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
			apply(t, d, state)
			d.kernel.Addresses = unlistable{f.Addresses}
			mustRefresh(t, d)
		})
	}
}

// lateWatch simulates delayed netlink events: it reports VIPs as still bound after they were removed.
type lateWatch struct{ *netif.Fake }

func (lateWatch) StillBound([]model.Binding) bool { return true }

// When the speaker stalls, its netlink events are delayed too. Refresh must not restore an expired VIP afterwards,
// because another node may have taken it over.
func TestRefreshBringsNoExpiredVIPBackAfterAStall(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		d.kernel.Addresses = lateWatch{f.Addresses}
		time.Sleep(10 * time.Second)
		f.Addresses.Expire(holderState().Bindings...)
		mustRefresh(t, d)
		f.wantLifetimes(t, 0, 0)
	})
}

// occupied simulates a VIP that another program has replaced with its own address. Only Bind detects that.
type occupied struct{ *netif.Fake }

func (occupied) Bind(bindings []model.Binding, _ time.Duration) map[netip.Addr]error {
	return map[netip.Addr]error{bindings[0].Addr: errors.New("another program has the address")}
}

func TestRefreshGivesNoLifetimeToAnotherProgramsAddress(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		d.kernel.Addresses = occupied{f.Addresses}
		f.Addresses.Expire(holderState().Bindings[0])
		if _, _, err := d.Refresh(); err == nil {
			t.Error("Refresh reports no error")
		}
		f.wantLifetimes(t, 0, 3*time.Second)
	})
}

func TestTheOnlyHostOfAVIPBridgesTwoMinutes(t *testing.T) {
	asHolder(t, func(t *testing.T, f *FakeKernel, d *Datapath) {
		d.kernel.Standalone = true
		d.SetLongLived(map[netip.Addr]bool{vip6: true})
		mustRefresh(t, d)
		f.wantLifetimes(t, 3*time.Second, 2*time.Minute)
	})
}
