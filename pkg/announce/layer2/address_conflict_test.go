package layer2

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/net/bpf"

	"github.com/fairlead/fairlead/pkg/model"
)

// mustBuild returns a function that fails the test if a frame cannot be built.
func mustBuild(t *testing.T) func(frame []byte, err error) []byte {
	return func(frame []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return frame
	}
}

var addr4, addr6 = netip.MustParseAddr("10.0.0.100"), netip.MustParseAddr("fd00::100")

func TestFramesOfOtherUsersOfAnAddressAreReported(t *testing.T) {
	frame := mustBuild(t)
	advertised := frame(unsolicitedNeighborAdvertisement(addr6, otherMAC, false))
	// A proxy sends this frame from its own MAC address. Neighbours learn the MAC address in the NDP option instead.
	copy(advertised[6:], ownMAC)
	neighbour := netip.MustParseAddr("fd00::9")
	router := frame(ndpFrame(&ndp.NeighborSolicitation{TargetAddress: addr6}, neighbour, allNodes,
		otherMAC, multicastMAC(allNodes)))
	request := frame(arpFrame(arp.OperationRequest, addr4, otherMAC,
		netip.MustParseAddr("10.0.0.9"), zeroMAC, broadcast))
	gratuitousRequest := frame(gratuitousARP(arp.OperationRequest, addr4, otherMAC, zeroMAC))
	gratuitousReply := frame(gratuitousARP(arp.OperationReply, addr4, otherMAC, otherMAC))
	ping := slices.Clone(advertised)
	ping[atICMP] = 128
	routed := slices.Clone(advertised)
	routed[atHopLimit] = 254
	for name, c := range map[string]struct {
		frame   []byte
		filter  []bpf.Instruction
		passes  bool
		addr    netip.Addr
		probing bool
	}{
		"gratuitous ARP request":          {gratuitousRequest, arpFilter, true, addr4, false},
		"gratuitous ARP reply":            {gratuitousReply, arpFilter, true, addr4, false},
		"ARP request for another address": {request, arpFilter, true, addr4, false},
		"answer to an ARP probe": {
			frame(arpProbeReply(addr4, otherMAC, ownMAC)), arpFilter, true, addr4, false,
		},
		"ARP probe": {
			frame(probeFrame(addr4, otherMAC)), arpFilter, true, addr4, true,
		},
		"neighbour advertisement": {advertised, ndpFilter, true, addr6, false},
		"duplicate address detection": {
			frame(probeFrame(addr6, otherMAC)), ndpFilter, true, addr6, true,
		},
		"solicitation from an address is ignored": {frame: router, filter: ndpFilter},
		"ICMPv6 echo request is ignored":          {frame: ping, filter: ndpFilter},
		"forwarded advertisement is ignored":      {frame: routed, filter: ndpFilter},
	} {
		t.Run(name, func(t *testing.T) {
			if passes := passes(t, c.filter, c.frame); passes != c.passes {
				t.Fatalf("the filter accepts the frame: %v, want %v", passes, c.passes)
			}
			if !c.passes {
				return
			}
			m := newClaimMonitor(func() {})
			m.watch([]model.Binding{{Addr: c.addr, Interface: "eth0"}})
			m.handleFrame("eth1", c.frame)
			if got := m.takePendingClaims(); len(got) != 0 {
				t.Errorf("reported %v on an interface where the address is not watched", got)
			}
			m.handleFrame("eth0", c.frame)
			want := claimKey{
				binding: model.Binding{Addr: c.addr, Interface: "eth0"}, mac: macAddr(otherMAC),
				isProbe: c.probing,
			}
			got := m.takePendingClaims()
			if _, ok := got[want]; len(got) != 1 || !ok {
				t.Errorf("reported %v, want %v", got, want)
			}
			m.unwatch([]model.Binding{{Addr: c.addr, Interface: "eth0"}})
			m.handleFrame("eth0", c.frame)
			if m.takePendingClaims() != nil {
				t.Error("reported a sighting of an address that is no longer watched")
			}
		})
	}
}

// passes runs a BPF filter on a frame. The BPF interpreter does not support packet types, so every frame counts as
// addressed to this host.
func passes(t *testing.T, filter []bpf.Instruction, frame []byte) bool {
	t.Helper()
	filter = slices.Clone(filter)
	for i, step := range filter {
		if step == (bpf.LoadExtension{Num: bpf.ExtType}) {
			filter[i] = bpf.LoadConstant{Dst: bpf.RegA, Val: 0}
		}
	}
	vm, err := bpf.NewVM(filter)
	if err != nil {
		t.Fatal(err)
	}
	n, err := vm.Run(frame)
	if err != nil {
		t.Fatal(err)
	}
	return n > 0
}

func FuzzHear(f *testing.F) {
	for _, addr := range []netip.Addr{addr4, addr6} {
		for _, build := range []func() ([]byte, error){
			func() ([]byte, error) { return probeFrame(addr, otherMAC) },
			func() ([]byte, error) {
				all, err := announcementFrames(addr, otherMAC, false)
				return all[0], err
			},
		} {
			frame, err := build()
			if err != nil {
				f.Fatal(err)
			}
			f.Add(frame)
		}
	}
	m := newClaimMonitor(func() {})
	m.watch([]model.Binding{{Addr: addr4, Interface: "eth0"}, {Addr: addr6, Interface: "eth0"}})
	f.Fuzz(func(t *testing.T, frame []byte) {
		m.handleFrame("eth0", frame)
		for h := range m.takePendingClaims() {
			if h.binding.Addr != addr4 && h.binding.Addr != addr6 {
				t.Errorf("reported %v, which is not watched", h.binding)
			}
		}
	})
}

// receiveFrame simulates a frame from another host.
func (a *Announcer) receiveFrame(t *testing.T, frame []byte) {
	t.Helper()
	a.claimMonitor.handleFrame("eth0", frame)
	synctest.Wait()
}

func TestProbeFindsUsersAndOtherProbers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		frame := mustBuild(t)
		free := binding("eth0", "10.0.0.1")
		used := binding("eth0", "10.0.0.2")
		wanted := binding("eth0", "fd00::3")
		own := binding("eth0", "10.0.0.4")
		go func() {
			time.Sleep(10 * ms)
			a.receiveFrame(t, frame(arpProbeReply(used.Addr, otherMAC, ownMAC)))
			a.receiveFrame(t, frame(probeFrame(wanted.Addr, otherMAC)))
			a.receiveFrame(t, frame(arpProbeReply(own.Addr, ownMAC, ownMAC)))
			time.Sleep(40 * ms)
			a.receiveFrame(t, frame(arpProbeReply(used.Addr, otherMAC, ownMAC)))
		}()
		found, err := a.Probe(t.Context(), []model.Binding{free, used, wanted, own})
		if err != nil {
			t.Fatal(err)
		}
		at := w.start.Add(10 * ms)
		want := map[netip.Addr]model.AddressClaim{
			used.Addr: {Addr: used.Addr, Interface: "eth0", MAC: otherMAC.String(), At: at.Add(40 * ms)},
			wanted.Addr: {
				Addr: wanted.Addr, Interface: "eth0", MAC: otherMAC.String(), Probing: true, At: at,
			},
		}
		if diff := cmp.Diff(want, found,
			cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
			t.Errorf("found (-want +got):\n%s", diff)
		}
		if took := time.Since(w.start); took != 140*ms {
			t.Errorf("the probe took %s", took)
		}
		for _, b := range []model.Binding{free, used, wanted, own} {
			times := []time.Duration{0, 40 * ms, 80 * ms}
			if b == used { // the answer to the unicast ends the probes
				times = times[:2]
			}
			if diff := cmp.Diff(times, w.probeTimes(b)); diff != "" {
				t.Errorf("probes for %s (-want +got):\n%s", b.Addr, diff)
			}
			if sent := w.announcementTimes(b); len(sent) > 0 {
				t.Errorf("%s was announced at %v", b.Addr, sent)
			}
		}
		a.receiveFrame(t, frame(arpProbeReply(used.Addr, otherMAC, ownMAC)))
		if len(a.claimMonitor.watchCounts) != 0 {
			t.Errorf("addresses still watched after the probe: %v", a.claimMonitor.watchCounts)
		}
	})
}

func TestReleasedAddressesAreProbedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		gone := binding("eth0", "10.0.0.1")
		a.Ask([]model.Binding{gone})
		advance(time.Minute)
		if got := w.probeTimes(gone); !slices.Equal(got, []time.Duration{0}) {
			t.Errorf("probed at %v", got)
		}
	})
}

// On a busy machine an answer may still be unread in the socket when the probe ends. It must count all the same.
func TestProbeCountsAnswersThatWaitInTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		used := binding("eth0", "10.0.0.2")
		answer := mustBuild(t)(arpProbeReply(used.Addr, otherMAC, ownMAC))
		w.set(func() { w.waiting = func() { a.claimMonitor.handleFrame("eth0", answer) } })
		found, err := a.Probe(t.Context(), []model.Binding{used})
		if err != nil || found[used.Addr].MAC != otherMAC.String() {
			t.Errorf("found %v, error %v", found, err)
		}
	})
}

func TestProbeEndsWithItsContextAndWithRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, stop := startAnnouncer(Config{})
		ctx, cancel := context.WithTimeout(t.Context(), 10*ms)
		defer cancel()
		if _, err := a.Probe(ctx,
			[]model.Binding{binding("eth0", "10.0.0.1")}); !errors.Is(err,
			context.DeadlineExceeded) {
			t.Errorf("the error is %v", err)
		}
		go func() {
			time.Sleep(10 * ms)
			stop()
		}()
		if _, err := a.Probe(t.Context(),
			[]model.Binding{binding("eth0", "10.0.0.1")}); !errors.Is(err, errStopped) {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestProbeErrorNamesTheFailedInterfaceOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		w.set(func() { w.err = errors.New("eth0 is down") })
		found, err := a.Probe(t.Context(), []model.Binding{
			binding("eth0", "10.0.0.1"), binding("eth0", "10.0.0.2"),
		})
		if err == nil || strings.Count(err.Error(), "eth0 is down") != 1 || len(found) != 0 {
			t.Errorf("found %v, error %v", found, err)
		}
	})
}

func TestAddressClaimsAreReportedOnceASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var seen []model.AddressClaim
		a, w, stop := startAnnouncer(Config{Seen: func(s model.AddressClaim) { seen = append(seen, s) }})
		defer stop()
		frame := mustBuild(t)
		a.Set([]model.Binding{binding("eth0", "10.0.0.100"), binding("eth0", "fd00::100")})
		advance(0)
		for range 15 { // 15 steps of 100 ms
			a.receiveFrame(t, frame(gratuitousARP(arp.OperationRequest, addr4, otherMAC, zeroMAC)))
			a.receiveFrame(t, frame(gratuitousARP(arp.OperationRequest, addr4, ownMAC, zeroMAC)))
			a.receiveFrame(t,
				frame(gratuitousARP(arp.OperationRequest, netip.MustParseAddr("10.0.0.101"),
					otherMAC, zeroMAC)))
			advance(100 * ms)
		}
		a.receiveFrame(t, frame(unsolicitedNeighborAdvertisement(addr6, otherMAC, false)))
		want := []model.AddressClaim{
			{Addr: addr4, Interface: "eth0", MAC: otherMAC.String(), At: w.start},
			{Addr: addr4, Interface: "eth0", MAC: otherMAC.String(), At: w.start.Add(time.Second)},
			{Addr: addr6, Interface: "eth0", MAC: otherMAC.String(), At: w.start.Add(1500 * ms)},
		}
		if diff := cmp.Diff(want, seen,
			cmp.Comparer(func(a, b netip.Addr) bool { return a == b })); diff != "" {
			t.Errorf("seen (-want +got):\n%s", diff)
		}
	})
}

func TestDefenceIsOneAnnouncementInTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		vip := binding("eth0", "10.0.0.100")
		a.Defend(vip) // has no effect: the VIP is not announced yet
		a.Set([]model.Binding{vip})
		advance(5 * time.Second)
		scheduled := len(w.announcementTimes(vip))
		for range 95 {
			a.Defend(vip)
			advance(100 * ms)
		}
		if got := w.announcementTimes(vip)[scheduled:]; !slices.Equal(got,
			[]time.Duration{5 * time.Second}) {
			t.Errorf("within 9.5 s defended at %v, want once, at 5 s", got)
		}
		advance(time.Second)
		a.Defend(vip)
		advance(0)
		if got := w.announcementTimes(vip)[scheduled:]; len(got) != 2 {
			t.Errorf("after 10.5 s defended at %v, want twice", got)
		}
	})
}

func TestEveryRefreshProbesForOtherUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		vip := binding("eth0", "10.0.0.100")
		a.Set([]model.Binding{vip})
		advance(2 * time.Minute)
		if diff := cmp.Diff(w.announcementTimes(vip)[burstCount-1:], w.probeTimes(vip)); diff != "" {
			t.Errorf(
				"probes do not follow the last of the burst and the refreshes (-want +got):\n%s",
				diff,
			)
		}
	})
}

func TestAnnouncedAddressesAreDefendedAgainstARPProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		allowed := true
		a, w, stop := startAnnouncer(Config{AnswersProbes: func(netip.Addr) bool { return true }, Allowed: func(netip.Addr) bool { return allowed }})
		defer stop()
		frame := mustBuild(t)
		vip := binding("eth0", "10.0.0.100")
		a.Set([]model.Binding{vip})
		advance(0)
		a.receiveFrame(t, frame(probeFrame(addr4, otherMAC)))
		a.receiveFrame(t, frame(probeFrame(netip.MustParseAddr("10.0.0.101"), otherMAC)))
		allowed = false
		a.receiveFrame(t, frame(probeFrame(addr4, otherMAC)))
		if want := []claimKey{{
			binding: vip, mac: macAddr(otherMAC), isProbe: true,
		}}; !slices.Equal(w.answers, want) {
			t.Errorf("answered %v, want %v", w.answers, want)
		}
	})
}
