package datapath

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func (f *FakeKernel) change(t *testing.T, changes ...ipvs.Change) {
	t.Helper()
	if _, err := f.IPVS.Apply(changes); err != nil {
		t.Fatal(err)
	}
}

func TestForeignChangesAreRepairedAndReported(t *testing.T) {
	three := holderState()
	three = withServices(three, virtualService(vip4, 443, "10.244.1.2:8443"))
	remove := func(services ...model.VirtualService) func(*testing.T, *FakeKernel) {
		return func(t *testing.T, f *FakeKernel) {
			for _, s := range services {
				f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: s.Frontend})
			}
		}
	}
	for name, test := range map[string]struct {
		damage  func(*testing.T, *FakeKernel)
		check   Layer // the result of Check, or "" if only Compare finds the change
		compare Layer // the result of Compare, if it differs from check
		want    string
	}{
		"all IPVS services deleted": {
			damage: remove(three.VIPs.VirtualServices()...), check: LayerIPVS, want: "ipvs",
		},
		"IPVS services of one family deleted": {
			damage: remove(three.VIPs.VirtualServices()[2]), check: LayerIPVS, want: "ipvs",
		},
		"IPVS service in the middle of the list deleted": {
			damage: remove(three.VIPs.VirtualServices()[1]), check: LayerIPVS, want: "ipvs",
		},
		"backend deleted": {
			compare: LayerIPVS, want: "ipvs",
			damage: func(t *testing.T, f *FakeKernel) {
				s := three.VIPs.VirtualServices()[0]
				f.change(t, ipvs.Change{
					Op: ipvs.DeleteBackend, Frontend: s.Frontend, Backend: s.Backends[0],
				})
			},
		},
		"weight of a backend changed": {
			compare: LayerIPVS, want: "ipvs",
			damage: func(t *testing.T, f *FakeKernel) {
				s := three.VIPs.VirtualServices()[0]
				s.Backends[0].Weight = 9
				f.change(t, ipvs.Change{
					Op: ipvs.EditBackend, Frontend: s.Frontend, Backend: s.Backends[0],
				})
				s.Backends[0].Weight = 1
			},
		},
		"nftables table deleted": {
			damage: func(_ *testing.T, f *FakeKernel) { f.Table.Vanish() },
			check:  LayerNFTables, want: "nftables",
		},
		"element of an nftables set deleted": {
			compare: LayerNFTables, want: "nftables",
			damage: func(t *testing.T, f *FakeKernel) {
				err := f.Table.Apply(t.Context(), model.NodeState{}, model.NodeState{VIPs: model.Closed(vip4, vip6)})
				if err != nil {
					t.Fatal(err)
				}
			},
		},
		"all layers damaged": {
			check: LayerNFTables, want: "ipvs nftables",
			damage: func(t *testing.T, f *FakeKernel) {
				f.Table.Vanish()
				remove(three.VIPs.VirtualServices()...)(t, f)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := NewFakeKernel(nftables.NewFake())
				d := f.NewDatapath()
				if outcome := apply(t, d, three); len(outcome.Repairs) != 0 || d.Check() != "" {
					t.Fatalf("after the first Apply repairs are %v", outcome.Repairs)
				}
				test.damage(t, f)
				if got := d.Check(); got != test.check {
					t.Errorf("Check says %q, want %q", got, test.check)
				}
				damaged := d.Compare(t.Context())
				if want := cmp.Or(test.compare, test.check); damaged != want {
					t.Errorf("Compare says %q, want %q", damaged, want)
				}
				if damaged == LayerIPVS {
					d.Invalidate(LayerIPVS)
				} else {
					d.Invalidate(Layers...)
				}
				outcome := apply(t, d, three)
				if got := layersOf(outcome.Repairs); got != test.want {
					t.Errorf("repaired: %q, want %q", got, test.want)
				}
				services, _ := f.IPVS.VirtualServices()
				if !slices.EqualFunc(services, three.VIPs.VirtualServices(), model.VirtualService.Equal) ||
					!slices.Equal(f.Table.State().VIPs.Addrs(), three.VIPs.Addrs()) ||
					d.Check() != "" ||
					d.Compare(t.Context()) != "" {
					t.Errorf(
						"after the repair there are IPVS services %v and VIPs %v",
						services,
						f.Table.State().VIPs,
					)
				}
				d.Invalidate(Layers...)
				if outcome := apply(t, d, three); len(outcome.Repairs) != 0 || outcome.Writes != 0 {
					t.Errorf(
						"the next Apply reports repairs %v in %d writes",
						outcome.Repairs,
						outcome.Writes,
					)
				}
			})
		})
	}
}

func layersOf(repairs Repairs) string {
	var out []string
	for _, of := range slices.Sorted(maps.Keys(repairs)) {
		out = append(out, string(of))
	}
	return strings.Join(out, " ")
}

func TestPlannedChangesAreNotReportedAsRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, standbyState())
		d.Invalidate(Layers...)
		more := holderState()
		more = withServices(more, virtualService(vip6, 443, "[fd00:244:1::2]:8443"))
		if outcome := apply(t, d, more); len(outcome.Repairs) != 0 || outcome.Writes == 0 {
			t.Errorf("a new plan was reported as repairs %v in %d writes", outcome.Repairs,
				outcome.Writes)
		}
		if outcome := apply(t, f.NewDatapath(), standbyState()); len(outcome.Repairs) != 0 {
			t.Errorf("a new speaker reported repairs %v", outcome.Repairs)
		}
	})
}

func TestRemovedVIPIsBoundAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		want := holderState()
		apply(t, d, want)
		refresh := func(repaired string, complete bool) {
			t.Helper()
			repairs, there, err := d.Refresh()
			if layersOf(repairs) != repaired || there != complete || err != nil {
				t.Errorf(
					"Refresh repaired %q, all VIPs present: %v, error %v; want %q, %v",
					layersOf(repairs),
					there,
					err,
					repaired,
					complete,
				)
			}
			if !slices.Equal(f.Bound(), want.Bindings) {
				t.Errorf("bound VIPs are %v", f.Bound())
			}
		}
		remove := func() {
			t.Helper()
			if failed := f.Addresses.Unbind(want.Bindings[:1]); len(failed) > 0 {
				t.Fatal(failed)
			}
		}
		refresh("", true)
		remove()
		refresh("addresses", false) // even while an Apply runs
		if got := layersOf(apply(t, d, want).Repairs); got != "" {
			t.Errorf("repaired a second time: %q", got)
		}
		remove()
		d.Invalidate(LayerAddresses)
		if got := layersOf(apply(t, d, want).Repairs); got != "addresses" {
			t.Errorf("repaired: %q", got)
		}
		refresh("", true)
		d.earliestExpiry = d.earliestExpiry.AddDate(0, 0, -1)
		remove()
		if repairs, _, err := d.Refresh(); len(repairs) != 0 || err != nil ||
			len(f.Bound()) == len(want.Bindings) {
			t.Errorf(
				"an expired VIP was bound again without a plan: repairs %v, error %v",
				repairs,
				err,
			)
		}
		if got := layersOf(apply(t, d, want).Repairs); got != "" {
			t.Errorf("an expired VIP is reported as repaired: %q", got)
		}
	})
}

func TestConnectionsToAVIPThatWasGoneAreFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		want := holderState()
		apply(t, d, want)
		flushedByRefresh := func() int {
			t.Helper()
			before := len(f.Table.Flushed().Bound)
			_, _, err := d.Refresh()
			if err := errors.Join(err, d.FlushLocalConnections()); err != nil {
				t.Fatal(err)
			}
			return len(f.Table.Flushed().Bound) - before
		}
		flushedByRefresh() // discard the flush that the takeover itself causes
		if count := flushedByRefresh(); count > 0 {
			t.Errorf("a timely Refresh flushes %d VIPs", count)
		}
		f.Addresses.Expire(want.Bindings[0])
		if count := flushedByRefresh(); count != 1 {
			t.Errorf("a Refresh that restores one VIP flushes %d", count)
		}
		d.earliestExpiry = time.Now().Add(-time.Millisecond)
		if count := flushedByRefresh(); count != len(want.Bindings) {
			t.Errorf("a late Refresh flushes %d of %d VIPs", count, len(want.Bindings))
		}
	})
}

// fakeSysctls is a set of sysctls that another program may change.
type fakeSysctls struct {
	changedByOthers  []string
	keepsConnections bool
}

func (*fakeSysctls) LimitTo(model.Needs) {}

func (*fakeSysctls) ForwardingChanges() ([]model.ForwardingChange, error) { return nil, nil }

func (s *fakeSysctls) Apply() (changed []string, err error) {
	changed, s.changedByOthers = s.changedByOthers, nil
	return changed, nil
}

func (s *fakeSysctls) KeepConnections(keep bool) error {
	s.keepsConnections = keep
	return nil
}

func (s *fakeSysctls) SuspendConnExpiry() (bool, error) { return false, errors.ErrUnsupported }

func (s *fakeSysctls) StrictConntrack() bool { return false }

func (s *fakeSysctls) ShortTimeouts() []string { return nil }

func (s *fakeSysctls) ConfigureDSR() ([]string, error) { return nil, nil }

func (*fakeSysctls) ConfigureProxyARP([]string) ([]string, error) { return nil, nil }
func (*fakeSysctls) HasLooseARP(string) bool                      { return true }

func (s *fakeSysctls) ConfigureGateways([]string) ([]string, error) { return nil, nil }

func (s *fakeSysctls) ConfigureRelay() ([]string, error) { return nil, nil }

func (s *fakeSysctls) ConfigureDecap(_, _ bool) ([]string, error) { return nil, nil }

func TestForeignSysctlChangesAreReverted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sysctls := &fakeSysctls{changedByOthers: []string{"net.ipv4.ip_forward"}}
		f := NewFakeKernel(nftables.NewFake())
		d := New(Kernel{
			Sysctls: sysctls, Table: f.Table, IPVS: f.IPVS, Addresses: f.Addresses,
			Announcer: f.Announcer,
		}, f.NewDatapath().remainingAnnounceTime, f.NewDatapath().previousHolders)
		if repairs, err := d.RepairSysctls(); len(repairs) != 0 || err != nil ||
			len(sysctls.changedByOthers) == 0 {
			t.Errorf("before the first Apply: repairs %v, error %v", repairs, err)
		}
		if outcome := apply(t, d, holderState()); len(outcome.Repairs) != 0 || len(sysctls.changedByOthers) != 0 {
			t.Errorf("the first Apply: repairs %v, still wrong %v", outcome.Repairs, sysctls.changedByOthers)
		}
		sysctls.changedByOthers = []string{"net.ipv4.conf.veth-fl-in.rp_filter", "net.ipv4.vs.conntrack"}
		repairs, err := d.RepairSysctls()
		if want := (Repairs{LayerSysctls: {Count: 1, Example: "net.ipv4.vs.conntrack"}}); !reflect.DeepEqual(
			repairs,
			want,
		) ||
			err != nil {
			t.Errorf("repairs %v, error %v; want %v", repairs, err, want)
		}
	})
}

// TestUnwantedVIPsAreRemovedEvenIfTheTableWasDeleted deletes the nftables table. The datapath
// still knows its own VIPs, and removes unwanted VIPs.
func TestUnwantedVIPsAreRemovedEvenIfTheTableWasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, holderState())
		f.Table.Vanish()
		d.Invalidate(Layers...)
		apply(t, d, model.NodeState{})
		if services, _ := f.IPVS.VirtualServices(); len(services) != 0 || len(f.Bound()) != 0 {
			t.Errorf("kernel state left: services %v, addresses %v", services, f.Bound())
		}
	})
}

// slowTable is a table whose comparison waits for the test and then reports damage.
type slowTable struct {
	*nftables.Fake
	reading, may chan struct{}
}

func (s slowTable) Verify(context.Context, model.NodeState) (bool, error) {
	close(s.reading)
	<-s.may
	return false, nil
}

// TestTakeoverDoesNotWaitForTheTableComparison also checks that Compare discards its result if an Apply ran meanwhile.
func TestTakeoverDoesNotWaitForTheTableComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		table := slowTable{f.Table, make(chan struct{}), make(chan struct{})}
		d.kernel.Table = table
		apply(t, d, standbyState())
		damaged := make(chan Layer)
		go func() { damaged <- d.Compare(t.Context()) }()
		<-table.reading
		if outcome := apply(t, d, holderState()); len(outcome.Bound) != len(holderState().Bindings) {
			t.Errorf("bound VIPs are %v", outcome.Bound)
		}
		close(table.may)
		if got := <-damaged; got != "" {
			t.Errorf("Compare reports %q for an outdated state", got)
		}
	})
}

// slowReader takes a second to read all services.
type slowReader struct{ *ipvs.Fake }

func (r slowReader) Frontends() ([]model.Frontend, error) {
	time.Sleep(time.Second)
	return r.Fake.Frontends()
}

func (r slowReader) VirtualServices() ([]model.VirtualService, error) {
	time.Sleep(time.Second)
	return r.Fake.VirtualServices()
}

func TestALargeIPVSTableIsReadWithPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var services []model.VirtualService
		for port := range uint16(300) {
			services = append(services, virtualService(vip4, 1000+port, "10.244.1.2:8080"))
		}
		f := NewFakeKernel(nftables.NewFake())
		d := f.NewDatapath()
		apply(t, d, model.NodeState{VIPs: model.Serving(services...)})
		d.kernel.IPVS = slowReader{f.IPVS}
		expect := func(when string, check, compare Layer) {
			t.Helper()
			if got, want := [2]Layer{d.Check(), d.Compare(t.Context())}, [2]Layer{check, compare}; got != want {
				t.Errorf("%s Check and Compare say %q, want %q", when, got, want)
			}
		}
		expect("at first", "", "")
		f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: services[100].Frontend})
		expect("during the pauses", "", "")
		time.Sleep(30 * time.Second)
		expect("after 30 s", LayerIPVS, "")
		f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: services[0].Frontend})
		expect("without the first service", LayerIPVS, "")
		time.Sleep(5 * time.Minute)
		expect("after five minutes", LayerIPVS, LayerIPVS)
	})
}

func TestAnEmptiedFamilyIsNoticedBetweenTwoLists(t *testing.T) {
	for name, vip := range map[string]netip.Addr{"IPv4": vip4, "IPv6": vip6} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, state := NewFakeKernel(nftables.NewFake()), holderState()
				d := f.NewDatapath()
				apply(t, d, state)
				d.nextIPVSListAt = time.Now().Add(time.Hour) // skip the full list, as Check does with a large IPVS table
				if got := d.Check(); got != "" {
					t.Fatalf("Check says %q before the damage", got)
				}
				for _, service := range state.VIPs.Find(vip).VirtualServices {
					f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: service.Frontend})
				}
				if got := d.Check(); got != LayerIPVS {
					t.Errorf("Check says %q, want %q", got, LayerIPVS)
				}
			})
		})
	}
}
