package layer2

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
)

var _ = []interface {
	Set([]model.Binding)
	Probe(context.Context, []model.Binding) (map[netip.Addr]model.AddressClaim, error)
	Defend(model.Binding)
	Repeat(model.Binding)
	Ask([]model.Binding)
	Run(context.Context)
}{(*Announcer)(nil), (*Fake)(nil)}

func binding(name, addr string) model.Binding {
	return model.Binding{Addr: netip.MustParseAddr(addr), Interface: name}
}

// fakeTransport is a link that records packets with their times on the clock of synctest.
type fakeTransport struct {
	start time.Time

	mu      sync.Mutex
	packets map[model.Binding][]time.Duration
	probes  map[model.Binding][]time.Duration
	answers []claimKey
	changed bool // result of the next ensureSocket
	err     error
	sendErr error
	closed  bool
	waiting func() // if set, delivers the frames that are waiting in the sockets
}

func (w *fakeTransport) ensureSocket(string) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	changed := w.changed
	w.changed = false
	return changed && w.err == nil, w.err
}

func (w *fakeTransport) send(b model.Binding, _ arpForm, allowed func(netip.Addr) bool) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !allowed(b.Addr) || w.sendErr != nil {
		return false, w.sendErr
	}
	w.packets[b] = append(w.packets[b], time.Since(w.start))
	return true, nil
}

func (w *fakeTransport) sendQuery(q addressQuery) error {
	b := q.Binding
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sendErr == nil {
		w.probes[b] = append(w.probes[b], time.Since(w.start))
	}
	return w.sendErr
}

func (w *fakeTransport) answerProbe(b model.Binding, to macAddr, allowed func(netip.Addr) bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if allowed(b.Addr) {
		w.answers = append(w.answers, claimKey{binding: b, mac: to, isProbe: true})
	}
	return nil
}

func (w *fakeTransport) isOwnMAC(mac macAddr) bool { return mac == macAddr(ownMAC) }

func (w *fakeTransport) readPendingFrames() {
	if w.waiting != nil {
		w.waiting()
	}
}

func (w *fakeTransport) close() { w.set(func() { w.closed = true }) }

// set changes the state of the link.
func (w *fakeTransport) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// probeTimes returns when a binding was probed.
func (w *fakeTransport) probeTimes(b model.Binding) []time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.probes[b])
}

// announcementTimes returns when a binding was announced.
func (w *fakeTransport) announcementTimes(b model.Binding) []time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.packets[b])
}

// startAnnouncer starts an announcer on a fakeTransport and returns a function that stops it.
func startAnnouncer(cfg Config) (*Announcer, *fakeTransport, func()) {
	w := &fakeTransport{
		start: time.Now(), packets: map[model.Binding][]time.Duration{},
		probes: map[model.Binding][]time.Duration{},
	}
	cfg.transport = w
	if cfg.Allowed == nil {
		cfg.Allowed = func(netip.Addr) bool { return true }
	}
	a := New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.Run(ctx)
	}()
	return a, w, func() { cancel(); <-done }
}

// advance lets time pass and waits for all due events.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

const ms = time.Millisecond

func TestNewVIPGetsABurstAndPeriodicRefreshes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		vip := binding("eth0", "10.0.0.100")
		a.Set([]model.Binding{vip})
		advance(0)
		if diff := cmp.Diff([]time.Duration{0}, w.announcementTimes(vip)); diff != "" {
			t.Fatalf("at once (-want +got):\n%s", diff)
		}
		advance(10 * time.Second)
		if diff := cmp.Diff([]time.Duration{0, 1100 * ms, 2200 * ms, 3300 * ms, 4400 * ms},
			w.announcementTimes(vip)); diff != "" {
			t.Fatalf("in the first 10 s (-want +got):\n%s", diff)
		}
		advance(2 * time.Minute)
		slow := w.announcementTimes(vip)[burstCount:]
		if first := slow[0] - 4400*ms; first < refreshInterval/2 || first > refreshInterval {
			t.Errorf("the first refresh came %s after the burst", first)
		}
		for i := 1; i < len(slow); i++ {
			if gap := slow[i] - slow[i-1]; gap != refreshInterval {
				t.Errorf("a refresh came after %s, want %s", gap, refreshInterval)
			}
		}
		stop()
		if !w.closed {
			t.Error("the sockets stay open")
		}
	})
}

func TestSetKeepsTheScheduleOfUnchangedVIPs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		kept := binding("eth0", "10.0.0.1")
		dropped := binding("eth0", "10.0.0.2")
		added := binding("eth0", "fd00::3")
		a.Set([]model.Binding{kept, dropped})
		advance(1500 * ms)
		a.Set([]model.Binding{kept, added})
		advance(1000 * ms)
		want := map[model.Binding][]time.Duration{
			kept: {0, 1100 * ms, 2200 * ms}, dropped: {0, 1100 * ms}, added: {1500 * ms},
		}
		for b, times := range want {
			if diff := cmp.Diff(times, w.announcementTimes(b)); diff != "" {
				t.Errorf("%v (-want +got):\n%s", b, diff)
			}
		}
	})
}

func TestBurstFollowsWhenAnnouncementsAreAllowedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var allowed atomic.Bool
		allowed.Store(true)
		a, w, stop := startAnnouncer(Config{Allowed: func(netip.Addr) bool {
			return allowed.Load()
		}})
		defer stop()
		vip := binding("eth0", "10.0.0.100")
		a.Set([]model.Binding{vip})
		advance(100 * ms)
		allowed.Store(false)
		advance(time.Minute)
		if len(w.announcementTimes(vip)) != 1 {
			t.Fatalf("sent although not allowed: %v", w.announcementTimes(vip))
		}
		allowed.Store(true)
		advance(6 * time.Second)
		if n := len(w.announcementTimes(vip)) - 1; n != burstCount {
			t.Errorf("%d packets after announcements were allowed again, want %d", n, burstCount)
		}
	})
}

func TestNewMACRestartsTheBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		vips := []model.Binding{binding("eth0", "10.0.0.1"), binding("eth0", "10.0.0.2")}
		a.Set(vips)
		advance(6 * time.Second)
		w.set(func() { w.changed = true })
		advance(refreshInterval + 6*time.Second)
		for _, vip := range vips {
			if n := len(w.announcementTimes(vip)); n < 2*burstCount || n > 2*burstCount+1 {
				t.Errorf("%s: %d packets, want two bursts of %d", vip.Addr, n, burstCount)
			}
		}
	})
}

func TestErrorsAreReportedWhenTheyBeginAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports []string
		a, w, stop := startAnnouncer(Config{OnError: func(b model.Binding, err error) {
			reports = append(reports, fmt.Sprint(b.Addr, " ", err))
		}})
		defer stop()
		vip := binding("eth0", "10.0.0.1")
		w.set(func() { w.err = errors.New("eth0 is down") })
		a.Set([]model.Binding{vip})
		advance(time.Minute)
		w.set(func() { w.err = nil })
		advance(10 * time.Second)
		w.set(func() { w.sendErr = errors.New("no buffer space") })
		advance(2 * time.Minute)
		a.Set(nil)
		advance(time.Minute)
		want := []string{"10.0.0.1 eth0 is down", "10.0.0.1 <nil>", "10.0.0.1 no buffer space"}
		if diff := cmp.Diff(want, reports); diff != "" {
			t.Errorf("reports (-want +got):\n%s", diff)
		}
		if len(w.announcementTimes(vip)) < burstCount {
			t.Errorf("after the error ended: %d packets, want a burst of %d",
				len(w.announcementTimes(vip)), burstCount)
		}
	})
}

func TestRefreshesOfThousandsOfVIPsAreSpreadOverTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, w, stop := startAnnouncer(Config{})
		defer stop()
		var vips []model.Binding
		for i := range 5000 {
			vips = append(vips, model.Binding{
				Interface: "eth0", Addr: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}),
			})
		}
		a.Set(vips)
		advance(50 * ms)
		for _, vip := range vips {
			if len(w.announcementTimes(vip)) != 1 {
				t.Fatalf("%s was announced %d times within 50 ms", vip.Addr, len(w.announcementTimes(vip)))
			}
		}
		advance(time.Minute)
		perSecond := map[time.Duration]int{}
		for _, vip := range vips {
			for _, at := range w.announcementTimes(vip)[burstCount:] {
				perSecond[at.Truncate(time.Second)]++
			}
		}
		for second, n := range perSecond {
			if n > len(vips)/5 {
				t.Errorf("%d refreshes in second %s", n, second)
			}
		}
	})
}

func TestFakeRecordsAnnouncements(t *testing.T) {
	a, b := binding("eth0", "10.0.0.1"), binding("eth0", "10.0.0.2")
	fake := NewFake(Config{Allowed: func(addr netip.Addr) bool { return addr == a.Addr }})
	fake.Set([]model.Binding{a, b})
	fake.Set([]model.Binding{a, b})
	if got := fake.Packets(); !slices.Equal(got, []model.Binding{a}) {
		t.Errorf("packets %v", got)
	}
	if got := fake.Announced(); !slices.Equal(got, []model.Binding{a, b}) {
		t.Errorf("announced %v", got)
	}
}

func TestANewVIPDoesNotWaitForThePauseAfterABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, vip := binding("eth0", "10.0.0.1"), binding("eth0", "10.0.0.2")
		slowly := func(netip.Addr) bool {
			time.Sleep(ms)
			return true
		}
		a, w, stop := startAnnouncer(Config{Allowed: slowly})
		defer stop()
		advance(0)
		a.Set([]model.Binding{first})
		advance(2 * ms)

		a.Set([]model.Binding{first, vip})
		advance(2 * ms)
		if len(w.announcementTimes(vip)) == 0 {
			t.Error("the VIP is not announced within 2 ms")
		}
	})
}

func TestAWithheldBurstIsSentLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, until := binding("eth0", "192.0.2.1"), time.Now().Add(time.Second)
		a, w, stop := startAnnouncer(Config{Withholds: func(netip.Addr) bool { return time.Now().Before(until) }})
		defer stop()
		a.Set([]model.Binding{b})
		advance(10 * time.Second)
		if got := w.announcementTimes(b); len(got) != burstCount || got[0] != time.Second {
			t.Errorf("announced at %v, want a burst from 1s", got)
		}
	})
}

func TestARefreshThatAPauseHasDelayedWaits(t *testing.T) {
	b, now := binding("eth0", "192.0.2.1"), time.Now()
	a := New(Config{transport: &fakeTransport{}})
	a.Set([]model.Binding{b})
	if wait := a.timeToWait(b, now); wait != 0 {
		t.Errorf("the first announcement waits for %v", wait)
	}

	for range burstCount {
		a.schedule.markSent(b, now)
	}
	for delay, want := range map[time.Duration]time.Duration{10 * time.Millisecond: 0, 500 * time.Millisecond: BurstInterval} {
		if wait := a.timeToWait(b, a.schedule.nextDueTime().Add(delay)); wait != want {
			t.Errorf("a refresh that is %v late waits for %v, want %v", delay, wait, want)
		}
	}
}
