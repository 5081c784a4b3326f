package handover

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
)

// The scripts in e2e/scripts play the life cycle of handovers. These tests have what needs many clients, VIPs or nodes.

var (
	vip, otherVIP = netip.MustParseAddr("192.0.2.100"), netip.MustParseAddr("192.0.2.101")
	oldHolder     = netip.MustParseAddr("192.0.2.1")
)

// fakeNode is a Kernel whose old holder answers the probes of all clients but the filtered ones.
type fakeNode struct {
	*Tracker
	left      model.Handovers // by the previous speaker
	mu        sync.Mutex
	unproven  []model.PassedClient
	passed    []model.Connection
	filtered  map[model.PassedClient]bool
	readError error
	answers   []uint32
	probes    int
	resets    []Reset
	// forgetsAt is when conntrack forgets the passed connections, because their clients are quiet. It is optional.
	forgetsAt time.Time
	// silentSince is when the old holder's speaker has stopped responding, or zero.
	silentSince time.Time
	// loses says whether a probe or its answer is lost. It is optional.
	loses func() bool
	// backends have open connections, and checkErrors has the results of their checks.
	backends    map[netip.AddrPort]int
	checkErrors map[netip.AddrPort]error
}

func (n *fakeNode) locked(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
}

func (n *fakeNode) Handovers() (model.Handovers, error) { return n.left, nil }
func (*fakeNode) Orphans() ([]model.Connection, error)  { return nil, nil }

func (*fakeNode) HasScheduler(string) (bool, error) { return true, nil }

func (n *fakeNode) OpenConnections(model.Frontend) (counts map[netip.AddrPort]int, err error) {
	n.locked(func() { counts = n.backends })
	return counts, nil
}

func (n *fakeNode) checkBackend(_ context.Context, target model.Target) (err error) {
	n.locked(func() { err = n.checkErrors[target.Addr] })
	return err
}

func (n *fakeNode) heardWithin(_ string, within time.Duration) (heard bool) {
	n.locked(func() { heard = n.silentSince.IsZero() || time.Since(n.silentSince) < within })
	return heard
}

func (n *fakeNode) UnprovenClients() (clients []model.PassedClient, err error) {
	n.locked(func() { clients, err, n.unproven = n.unproven, n.readError, nil })
	return clients, err
}

func (n *fakeNode) Probe(client model.PassedClient, _ model.Predecessor, number uint32, _ int) error {
	n.locked(func() {
		isLost := n.filtered[client] || (n.loses != nil && n.loses())
		if n.probes++; !isLost {
			n.answers = append(n.answers, number)
		}
	})
	return nil
}

func (n *fakeNode) AnsweredProbes() (numbers []uint32, err error) {
	n.locked(func() { numbers, n.answers = n.answers, nil })
	return numbers, nil
}

func (n *fakeNode) Passed() (passed []model.Connection, err error) {
	n.locked(func() {
		if n.forgetsAt.IsZero() || time.Now().Before(n.forgetsAt) {
			passed = n.passed
		}
	})
	return passed, nil
}

func (n *fakeNode) ProlongPassed(timeout time.Duration) (map[netip.Addr]bool, error) {
	passed, err := n.Passed()
	n.locked(func() {
		if time.Now().Before(n.forgetsAt) {
			n.forgetsAt = time.Now().Add(timeout)
		}
	})
	return model.SetOf(model.Map(passed, func(c model.Connection) netip.Addr { return c.To.Addr() })), err
}

func (n *fakeNode) RecentlyPassed() ([]model.Connection, error) { return n.Passed() }

func runOnNode(t *testing.T, test func(*testing.T, *fakeNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{}
		n.Tracker = New(Config{
			Kernel: n, Notify: func() {}, Prompt: func(string, []model.Connection) {}, Lost: func(...*model.VIP) {}, Remind: func(...*model.VIP) {},
			ReachesHolder: func(netip.Addr) bool { return true }, HeardWithin: n.heardWithin, CheckBackend: n.checkBackend,
			Ended: func(reset Reset) { n.locked(func() { n.resets = append(n.resets, reset) }) },
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go n.Run(ctx)
		test(t, n)
	})
}

// addresses returns consecutive addresses.
func addresses(first string, count int) (all []netip.Addr) {
	for addr := netip.MustParseAddr(first); len(all) < count; addr = addr.Next() {
		all = append(all, addr)
	}
	return all
}

// holding returns the view of a node that has just got some VIPs from the old holder, which reports all handovers.
func holding(vips ...netip.Addr) View {
	view := View{
		Holder: func(netip.Addr) string { return "new" },
		Peer: func(netip.Addr) Peer {
			return Peer{Node: "old", Alive: true, OnLink: true, Report: model.HandoverReport{Truncated: true}}
		},
	}
	for _, addr := range vips {
		view.VIPs = append(view.VIPs, model.Serving(model.VirtualService{Frontend: model.Frontend{Addr: addr, Port: 80, Proto: model.TCP}})...)
		view.Bindings = append(view.Bindings, model.Binding{Addr: addr})
		view.Arrivals = append(view.Arrivals, Move{VIP: addr, Peer: oldHolder})
	}
	return view
}

// pass lets the kernel pass a connection of each client on.
func (n *fakeNode) pass(to netip.Addr, isFiltered bool, clients ...netip.Addr) {
	n.locked(func() {
		for _, addr := range clients {
			c := model.Connection{Client: netip.AddrPortFrom(addr, 40000), To: netip.AddrPortFrom(to, 80), Passed: true}
			n.passed, n.unproven = append(n.passed, c), append(n.unproven, clientOf(c))
			if n.filtered == nil {
				n.filtered = map[model.PassedClient]bool{}
			}
			n.filtered[clientOf(c)] = isFiltered
		}
	})
}

// after lets time pass, and returns the probes that were sent meanwhile.
func (n *fakeNode) after(d time.Duration) (probes int) {
	time.Sleep(d)
	synctest.Wait()
	n.locked(func() { probes, n.probes = n.probes, 0 })
	return probes
}

func (n *fakeNode) expectResets(t *testing.T, want ...Reset) {
	t.Helper()
	n.locked(func() {
		if !slices.Equal(n.resets, want) {
			t.Errorf("the resets are %+v, want %+v", n.resets, want)
		}
	})
}

func TestProbesAreLimitedAndWaitingClientsAreNotRefused(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		const ticks = 2 * maxMisses
		n.pass(vip, false, addresses("10.0.0.1", ticks*probesPerTick)...)
		n.Update(holding(vip))
		for tick := range ticks {
			if probes := n.after(min(time.Duration(tick), 1) * tickEvery); probes != probesPerTick {
				t.Fatalf("tick %d has %d probes, want %d", tick, probes, probesPerTick)
			}
		}
		if probes := n.after(10 * recheckEvery); probes == 0 || probes > 10 {
			t.Errorf("%d probes after all clients are proven, want one in each period", probes)
		}
		if p := n.State().Passing[0]; p.Ending || len(p.Refused) > 0 {
			t.Errorf("ending: %t, refused clients: %d", p.Ending, len(p.Refused))
		}
	})
}

func TestManyVIPsAreProbedLessOften(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		vips := addresses("172.16.0.1", 1000)
		for _, addr := range vips {
			n.pass(addr, false, netip.MustParseAddr("10.0.0.1"))
		}
		n.Update(holding(vips...))
		n.after(time.Second)
		if probes, most := n.after(4*time.Second), int(4*time.Second/recheckPerVIP); probes == 0 || probes > most {
			t.Errorf("%d probes, want 1 to %d", probes, most)
		}
		if report := n.Report(); len(report.Passing) != maxReported || !report.Truncated {
			t.Errorf("the report has %d VIPs; truncated: %t", len(report.Passing), report.Truncated)
		}
	})
}

func TestTooManyClientsEndAHandover(t *testing.T) {
	for name, test := range map[string]struct {
		working, filtered int
		ends              bool
	}{
		"the most refused clients": {1, maxRefused, false},
		"too many refused clients": {1, maxRefused + 1, true},
		"too many clients":         {maxClients + 1, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			runOnNode(t, func(t *testing.T, n *fakeNode) {
				n.pass(vip, false, addresses("10.0.0.1", test.working)...)
				n.pass(vip, true, addresses("10.128.0.1", test.filtered)...)
				n.Update(holding(vip))
				n.after(3 * time.Second)
				if test.ends {
					n.expectResets(t, Reset{vip, "old", NoAnswer, test.working + test.filtered})
				} else if p := n.State().Passing[0]; p.Ending || len(p.Refused) != test.filtered {
					t.Errorf("ending: %t, refused clients: %d", p.Ending, len(p.Refused))
				}
			})
		})
	}
}

func TestAnUnreadableKernelEndsAHandover(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
		n.locked(func() { n.readError = errors.New("no buffer space") })
		n.Update(holding(vip))
		n.after(time.Second)
		n.expectResets(t)
		n.after(2 * time.Second)
		n.expectResets(t, Reset{vip, "old", NoAnswer, 1})
	})
}

// The kernel reports a client only for the first passed packet of a connection, which was in the earlier handover.
func TestClientsOfAnEarlierHandoverAreProbed(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
		n.Update(holding(vip, otherVIP))
		n.after(time.Second)
		n.Update(holding(otherVIP))
		n.after(time.Second)
		n.Update(holding(vip, otherVIP))
		n.after(time.Second)
		n.locked(func() { n.filtered[clientOf(n.passed[0])] = true })
		n.after(4 * time.Second)
		n.expectResets(t, Reset{vip, "old", NoAnswer, 1})
	})
}

func TestOldHoldersNeverShareAService(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.Update(holding(vip))
		view := holding(vip, otherVIP)
		view.Arrivals = []Move{{VIP: otherVIP, Peer: netip.MustParseAddr("192.0.130.1")}}
		if state := n.Update(view); len(state.Passing) != 1 || state.Passing[0].VIP != vip || len(state.Predecessors) != 1 {
			t.Errorf("the state is %+v", state)
		}
	})
}

func TestEachNewHolderHasItsOwnSlot(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		vips := addresses("172.16.0.1", model.SuccessorSlots+1)
		view := holding(vips...)
		view.Arrivals, view.Leaving = nil, model.SetOf(vips)
		for i, successor := range addresses("192.0.2.1", len(vips)) {
			view.Departures = append(view.Departures, Move{VIP: vips[i], Peer: successor})
		}
		keeping := n.Update(view).Keeping
		slots := model.SetOf(model.Map(keeping, func(k model.Keeping) int { return k.Slot }))
		if len(keeping) != model.SuccessorSlots || len(slots) != len(keeping) || slots[model.SuccessorSlots] {
			t.Errorf("%d VIPs are kept, with the slots %v", len(keeping), slots)
		}
	})
}

func TestAHandoverThatTheOldHolderDoesNotReport(t *testing.T) {
	for name, test := range map[string]struct {
		old      Peer
		lacksAPI bool
		endsIn   time.Duration // 0: it continues
	}{
		"ends":                                 {Peer{Alive: true, OnLink: true}, false, reportWithin},
		"ends at once without a carrier":       {Peer{Alive: true}, false, tickEvery},
		"continues without the API server":     {Peer{Alive: true, OnLink: true}, true, 0},
		"continues while its speaker responds": {Peer{OnLink: true}, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runOnNode(t, func(t *testing.T, n *fakeNode) {
				n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
				view := holding(vip)
				view.Peer, view.LacksAPI = func(netip.Addr) Peer { return test.old }, test.lacksAPI
				n.Update(view)
				view.Arrivals = nil
				for range cmp.Or(test.endsIn, 2*absentFor)/recheckEvery + 1 {
					n.after(recheckEvery)
					n.Update(view)
				}
				if test.endsIn == 0 {
					n.expectResets(t)
				} else {
					n.expectResets(t, Reset{vip, oldHolder.String(), NotKept, 1})
				}
			})
		})
	}
}

func TestAHandoverEndsWithoutTheOldHoldersSpeakerAndTheAPIServer(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
		view := holding(vip)
		view.LacksAPI = true
		n.Update(view)
		n.after(time.Minute)
		n.locked(func() { n.silentSince = time.Now() })
		n.after(40 * time.Second)
		n.expectResets(t)
		n.after(10 * time.Second)
		n.expectResets(t, Reset{vip, "old", NoSpeaker, 1})
	})
}

func TestAnOldHolderGivesUpOnlyTheBackendsThatItCannotReach(t *testing.T) {
	const rangePort = 8000
	at := func(addr string, port uint16) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr(addr), port)
	}
	for name, test := range map[string]struct {
		err, atClosedPort error
		isNode, givesUp   bool
	}{
		"an answer":               {nil, healthcheck.ErrNoAnswer, false, false},
		"a closed port":           {syscall.ECONNREFUSED, syscall.ECONNREFUSED, false, false},
		"a full listen queue":     {healthcheck.ErrNoAnswer, syscall.ECONNREFUSED, false, false},
		"no free socket":          {healthcheck.ErrNotMade, healthcheck.ErrNotMade, false, false},
		"no answer":               {healthcheck.ErrNoAnswer, healthcheck.ErrNoAnswer, false, true},
		"no route":                {syscall.ENETUNREACH, syscall.ENETUNREACH, false, true},
		"a NodePort without pods": {healthcheck.ErrNoAnswer, syscall.ECONNREFUSED, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			runOnNode(t, func(t *testing.T, n *fakeNode) {
				sound, other := at("10.244.1.1", 0), at("10.244.2.1", 0)
				n.locked(func() {
					n.backends = map[netip.AddrPort]int{sound: 1, other: 3}
					n.checkErrors = map[netip.AddrPort]error{at("10.244.2.1", rangePort): test.err, at("10.244.2.1", closedPort): test.atClosedPort}
				})
				f := model.Frontend{Addr: vip, Port: rangePort, Proto: model.TCP}
				view := holding()
				if !test.isNode {
					successor := view.Peer
					view.Peer = func(addr netip.Addr) Peer {
						if addr == other.Addr() {
							return Peer{}
						}
						return successor(addr)
					}
				}
				view.Departures = []Move{{VIP: vip, Peer: netip.MustParseAddr("192.0.2.2")}}
				view.VIPs = model.VIPs{{
					Addr: vip, PortRanges: []model.PortRange{{Frontend: f, Last: rangePort + 9, Leader: f}},
					VirtualServices: []model.VirtualService{{Frontend: f}, {Frontend: f.Range(), Backends: []model.Backend{{Addr: sound}, {Addr: other}}}},
				}}
				n.Update(view)
				n.after(5 * time.Second)
				n.expectResets(t)

				n.after(5 * time.Second)
				want := []model.Backend{{Addr: sound}, {Addr: other}}
				if test.givesUp {
					want = want[:1]
					n.expectResets(t, Reset{VIP: vip, Cause: NoBackend, Connections: 3})
				}
				if got := n.WithoutUnreachableBackends(view.VIPs)[0].VirtualServices[1].Backends; !slices.Equal(got, want) {
					t.Errorf("the range has the backends %v, want %v", got, want)
				}
			})
		})
	}
}

func TestARestartedSpeakerWaitsForItsVIP(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.left.Passing = []model.Passing{{VIP: vip, To: oldHolder, Until: time.Now().Add(time.Minute)}}
		if err := n.Load(); err != nil {
			t.Fatal(err)
		}
		view := holding(vip)
		view.Arrivals, view.Bindings = nil, nil
		if state := n.Update(view); len(state.Passing) != 1 {
			t.Errorf("at the start the state is %+v", state)
		}
		n.after(reportWithin)
		if state := n.Update(view); !state.IsEmpty() {
			t.Errorf("without the VIP the state is still %+v", state)
		}
	})
}

func TestAfterAFailoverTheOldHolderSetsTheDeadline(t *testing.T) {
	until, earlierVIP := time.Unix(1, 0), vip.Prev()
	for name, test := range map[string]struct {
		report model.HandoverReport
		cause  Cause // "": it continues
	}{
		"none":                    {model.HandoverReport{Keeping: []model.KeptVIP{{VIP: vip}}}, ""},
		"for this VIP":            {model.HandoverReport{Keeping: []model.KeptVIP{{VIP: vip, Until: until}}}, PeriodEnded},
		"for another VIP":         {model.HandoverReport{Keeping: []model.KeptVIP{{VIP: earlierVIP, Until: until}, {VIP: vip}}}, ""},
		"none in a truncated one": {model.HandoverReport{Keeping: []model.KeptVIP{{VIP: earlierVIP}}, Truncated: true}, ""},
		"for all listed VIPs":     {model.HandoverReport{Keeping: []model.KeptVIP{{VIP: earlierVIP, Until: until}}, Truncated: true}, PeriodEnded},
		// Two nodes that pass many VIPs to each other would otherwise do so forever.
		"only the other list is truncated": {model.HandoverReport{Passing: []netip.Addr{otherVIP}, Truncated: true}, NotKept},
	} {
		t.Run(name, func(t *testing.T) {
			runOnNode(t, func(t *testing.T, n *fakeNode) {
				n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
				view := holding(vip)
				view.Arrivals[0].IsFailover = true
				view.Peer = func(netip.Addr) Peer { return Peer{Node: "old", Alive: true, OnLink: true, Report: test.report} }
				n.Update(view)
				n.after(model.HandoverPeriod + time.Second)
				if test.cause == "" {
					n.expectResets(t)
				} else {
					n.expectResets(t, Reset{vip, "old", test.cause, 1})
				}
			})
		})
	}
}

func TestARestartedSpeakerKnowsTheLastOldHolder(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.left.Passing = []model.Passing{{VIP: vip, To: oldHolder, IsLast: true}, {VIP: vip, To: oldHolder.Next(), Until: time.Now().Add(time.Minute)}}
		if err := n.Load(); err != nil {
			t.Fatal(err)
		}
		if passing := n.State().Passing; !passing[0].IsLast || passing[1].IsLast {
			t.Errorf("the state is %+v", passing)
		}
	})
}

func TestAHandoverGetsADeadlineWhenTheVIPReturnsByWayOfAnotherNode(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		view := holding(vip)
		view.Arrivals[0].IsFailover = true
		view.Peer = func(netip.Addr) Peer { return Peer{Node: "old", Alive: true, OnLink: true} }
		n.Update(view)

		view.Arrivals, view.Bindings = nil, nil
		view.Departures = []Move{{VIP: vip, Peer: oldHolder.Next(), IsFailover: true}}
		if p := n.Update(view).Passing[0]; !p.Until.IsZero() {
			t.Errorf("the node in the middle has the deadline %v", p.Until)
		}
		view.Holder = func(netip.Addr) string { return "old" }
		if p := n.Update(view).Passing[0]; p.Until.IsZero() {
			t.Error("the handover has no deadline")
		}
	})
}

// The old holder goes on counting the connections of the clients on both nodes, which this node has reset.
func TestAHandoverWithoutADeadlineEndsWithItsLastPassedConnection(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
		view := holding(vip)
		view.Arrivals[0].IsFailover = true
		view.Peer = func(netip.Addr) Peer {
			return Peer{Node: "old", Alive: true, OnLink: true, Report: model.HandoverReport{Keeping: []model.KeptVIP{{VIP: vip}}}}
		}
		n.locked(func() { n.forgetsAt = time.Now().Add(5 * time.Minute) })
		n.Update(view)
		n.after(4*model.HandoverPeriod + time.Minute)
		if report := n.Report(); len(report.Passing) != 1 {
			t.Fatalf("with a connection the report is %+v", report)
		}

		n.locked(func() { n.passed = nil })
		n.after(model.HandoverPeriod)
		n.expectResets(t)
		if state := n.State(); !state.IsEmpty() {
			t.Errorf("without a connection the state is %+v", state)
		}
	})
}
