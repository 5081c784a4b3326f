package datapath

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// sortingNode is a node whose IPVS fails the test if moving a backend could end its connections.
type sortingNode struct {
	*ipvs.Fake
	t      *testing.T
	kernel *FakeKernel
	d      *Datapath
	// expiryQueuedAt is when a deletion last made the kernel look for connections without a backend.
	expiryQueuedAt time.Time
	moves          int
}

func newSortingNode(t *testing.T) *sortingNode {
	n := &sortingNode{t: t, kernel: NewFakeKernel(nftables.NewFake())}
	n.Fake = n.kernel.IPVS
	n.restart()
	return n
}

func (n *sortingNode) restart() {
	n.d = n.kernel.NewDatapath()
	n.d.kernel.IPVS = n
}

func (n *sortingNode) Apply(changes []ipvs.Change) (int, error) {
	if slices.ContainsFunc(changes, func(c ipvs.Change) bool { return c.Op == ipvs.DeleteBackend || c.Op == ipvs.DeleteService }) {
		n.expiryQueuedAt = time.Now()
		if !n.kernel.Sysctls.ExpiresConnections() {
			n.t.Error("a backend is removed, but its connections stay")
		}
	}
	return n.Fake.Apply(changes)
}

func (n *sortingNode) ApplyAtOnce(changes []ipvs.Change) error {
	n.moves++
	if n.kernel.Sysctls.ExpiresConnections() || time.Since(n.expiryQueuedAt) < expiryDuration {
		n.t.Errorf("the kernel may end connections during %v", changes)
	}
	return n.Fake.ApplyAtOnce(changes)
}

// run applies a state for some time, as a speaker does.
func (n *sortingNode) run(state model.NodeState, duration time.Duration) {
	n.t.Helper()
	for end := time.Now().Add(duration); ; {
		again := apply(n.t, n.d, state).ReapplyAfter
		n.d.Check()
		if _, err := n.d.RepairSysctls(); err != nil {
			n.t.Fatal(err)
		}
		if again == 0 || again > time.Until(end) {
			time.Sleep(time.Until(end))
			return
		}
		time.Sleep(again)
	}
}

func (n *sortingNode) wantSorted(when string, state model.NodeState) {
	n.t.Helper()
	service := state.VIPs[0].VirtualServices[0]
	if added, _ := n.BackendsAsAdded(service.Frontend); !slices.Equal(added, service.Backends) {
		n.t.Errorf("%s: IPVS got the backends in the order %v, want %v", when, added, service.Backends)
	}
}

// transparentState returns the state of a holder with the pods of the given numbers. Pod 5 is its own.
func transparentState(pods ...int) model.NodeState {
	service := virtualService(vip6, 80)
	service.Frontend = service.Outside()
	for _, pod := range pods {
		b := model.Backend{Addr: netip.MustParseAddrPort(fmt.Sprintf("[fd00:244:0:%d::2]:8080", pod)), Weight: 1}
		if pod != 5 {
			b.Forwarding = model.Tunnel
		}
		service.Backends = append(service.Backends, b)
	}
	return model.NodeState{VIPs: model.Serving(service), Bindings: []model.Binding{{Addr: vip6, Interface: "eth0"}}}
}

func TestTheOrderOfBackendsDoesNotDependOnTheHistory(t *testing.T) {
	seeds.Run(t, 30, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			random, n := rand.New(rand.NewPCG(seed, 0)), newSortingNode(t)
			var state model.NodeState
			for range 12 {
				state = transparentState(slices.Sorted(slices.Values(random.Perm(12)[:3+random.IntN(9)]))...)
				service := state.VIPs[0].VirtualServices[0]
				service.Backends[random.IntN(3)].Weight = uint16(random.IntN(2))
				if random.IntN(3) == 0 {
					state.Bindings = nil
				}
				if random.IntN(5) == 0 {
					n.restart()
				}
				n.kernel.addConnections(service)
				n.run(state, time.Duration(random.IntN(1500))*time.Millisecond)
			}
			n.run(state, 5*time.Second)
			n.wantSorted("in the end", state)
		})
	})
}

func TestANewBackendDoesNotWaitForTheSorting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSortingNode(t)
		n.run(transparentState(4, 5, 6), time.Second)
		n.run(transparentState(3, 4, 5, 6), 0)
		n.wantSorted("after one Apply", transparentState(3, 4, 5, 6))
		if !n.kernel.Sysctls.ExpiresConnections() {
			t.Error("expire_nodest_conn is not 1 again")
		}

		moves, grown := n.moves, transparentState(2, 3, 4, 5, 6)
		n.run(grown, sortPause/2)
		if n.kernel.backendCount(t, vip6) != 5 || n.moves != moves {
			t.Errorf("within the pause, IPVS has %d backends and moved %d groups, want 5 and 0", n.kernel.backendCount(t, vip6), n.moves-moves)
		}
		n.run(grown, sortPause)
		n.wantSorted("after the pause", grown)
	})
}

func TestAVIPThatReturnsDuringItsFlushIsSortedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, held := newSortingNode(t), transparentState(4, 5, 6)
		n.run(held, time.Second)
		n.kernel.addConnections(held.VIPs.VirtualServices()...)
		n.run(model.NodeState{VIPs: held.VIPs}, FlushAfter+flushDuration/2)
		if count := n.kernel.backendCount(t, vip6); count != 1 {
			t.Fatalf("IPVS has %d backends during the flush, want 1", count)
		}
		n.run(held, 0)
		n.wantSorted("after the takeover", held)
	})
}

func TestATakeoverDoesNotWaitForTheSortingOfOtherVIPs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := newSortingNode(t), model.Serving(virtualService(vip4, 80, "10.244.1.2:8080"))
		state := transparentState(4, 5, 6)
		state.VIPs = state.VIPs.With(other...)
		n.run(state, time.Second)

		state = transparentState(3, 4, 5, 6)
		state.VIPs, state.Bindings = state.VIPs.With(other...), holderState().Bindings
		if outcome := apply(t, n.d, state); n.moves > 0 || len(outcome.Bound) != 2 || outcome.ReapplyAfter == 0 {
			t.Errorf("the takeover moved %d groups of backends, and had the outcome %+v", n.moves, outcome)
		}
		n.run(state, 0)
		n.wantSorted("after the next Apply", transparentState(3, 4, 5, 6))
	})
}

func TestSortingWaitsForTheDeletionsOfOtherPrograms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSortingNode(t)
		proxied := virtualService(netip.MustParseAddr("10.96.0.1"), 443, "10.87.1.1:6443")
		if _, err := n.Apply(ipvs.Diff([]model.VirtualService{proxied}, nil, anyAddress)); err != nil {
			t.Fatal(err)
		}
		n.run(transparentState(4, 5, 6), time.Minute)
		if _, err := n.Apply([]ipvs.Change{{Op: ipvs.DeleteBackend, Frontend: proxied.Frontend, Backend: proxied.Backends[0]}}); err != nil {
			t.Fatal(err)
		}

		grown := transparentState(3, 4, 5, 6)
		n.run(grown, expiryDuration)
		n.wantSorted("after the wait", grown)
		if !n.kernel.Sysctls.ExpiresConnections() {
			t.Error("expire_nodest_conn is not 1 again")
		}
	})
}

func TestABackendThatSortingHasLostIsAddedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, grown := newSortingNode(t), transparentState(3, 4, 5, 6)
		n.run(transparentState(4, 5, 6), time.Second)
		n.FailOn(func(c ipvs.Change) error {
			if c.Op == ipvs.AddBackend && n.moves > 0 {
				return errors.New("out of memory")
			}
			return nil
		})
		if outcome, err := n.d.Apply(context.Background(), grown, true); err == nil || len(outcome.Bound) != 1 {
			t.Fatalf("got the bound VIPs %v and the error %v, want one of each", outcome.Bound, err)
		}
		n.FailOn(nil)
		n.run(grown, 2*sortPause)
		n.wantSorted("after the repair", grown)
	})
}

func TestOnlyBackendsWhoseOrderMattersAreMoved(t *testing.T) {
	forwardAll := func(s *model.VirtualService, forwarding model.Forwarding) {
		s.Frontend = s.ByAddress()
		for i := range s.Backends {
			s.Backends[i].Forwarding = forwarding
		}
	}
	for name, c := range map[string]struct {
		edit     func(*sortingNode, *model.VIP, *model.VirtualService)
		isSorted bool
	}{
		"Direct": {func(_ *sortingNode, _ *model.VIP, s *model.VirtualService) { forwardAll(s, model.Direct) }, true},
		"backends that see the VIP": {func(_ *sortingNode, vip *model.VIP, s *model.VirtualService) {
			forwardAll(s, model.Masquerade)
			vip.SNATs = []model.SNAT{{VIP: vip6, Proto: model.TCP, Backend: s.Backends[0].Addr, Source: model.FromVIP}}
		}, true},
		"Masquerade":        {func(_ *sortingNode, _ *model.VIP, s *model.VirtualService) { forwardAll(s, model.Masquerade) }, false},
		"persistence":       {func(_ *sortingNode, _ *model.VIP, s *model.VirtualService) { s.Persistence = 300 }, false},
		"another scheduler": {func(_ *sortingNode, _ *model.VIP, s *model.VirtualService) { s.Scheduler = model.SourceHash }, false},
		"one serving backend": {func(_ *sortingNode, _ *model.VIP, s *model.VirtualService) {
			for i := range len(s.Backends) - 1 {
				s.Backends[i].Weight = 0
			}
		}, false},
		"the tunnels of Local": {func(_ *sortingNode, vip *model.VIP, s *model.VirtualService) {
			vip.LocalPorts = []model.LocalPort{{Frontend: s.ByAddress()}}
		}, false},
		"a read-only sysctl": {func(n *sortingNode, _ *model.VIP, _ *model.VirtualService) { n.d.kernel.Sysctls = &fakeSysctls{} }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newSortingNode(t)
			for _, state := range []model.NodeState{transparentState(4, 5, 6), transparentState(3, 4, 5, 6)} {
				c.edit(n, state.VIPs[0], &state.VIPs[0].VirtualServices[0])
				n.run(state, 2*time.Second)
			}
			if isSorted := n.moves > 0; isSorted != c.isSorted || len(n.d.backendOrder.dueAt) > 0 {
				t.Errorf("%s: backends were moved: %t; still to sort: %v", name, isSorted, n.d.backendOrder.dueAt)
			}
		})
	}
}
