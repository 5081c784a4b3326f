package healthcheck

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func target(port uint16) model.Target {
	return model.Target{
		Addr: netip.AddrPortFrom(netip.MustParseAddr("192.0.2.21"), port),
		Check: model.Check{Type: model.CheckTCP, Interval: 5 * time.Second,
			Timeout: 2 * time.Second, Rise: 2, Fall: 3},
	}
}

func targetsOf(targets ...model.Target) map[model.Target]bool {
	out := map[model.Target]bool{}
	for _, t := range targets {
		out[t] = true
	}
	return out
}

// fakeBackends replaces the network in tests of the Checker. Each target has a script of results. The
// last result repeats.
type fakeBackends struct {
	mu sync.Mutex
	// '.' answers, 'x' refuses, 's' is silent, 'n' cannot be checked
	script     map[model.Target]string
	probed     map[model.Target]int
	running    atomic.Int32
	maxRunning atomic.Int32
	maxDelay   map[byte]time.Duration // maximum delay by the third byte of the target's address
}

// testSlots is the maximum number of concurrent checks in these tests.
const testSlots = 64

func (b *fakeBackends) observe(target model.Target, late time.Duration, _ error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	network := target.Addr.Addr().As4()[2]
	b.maxDelay[network] = max(b.maxDelay[network], late)
}

func (b *fakeBackends) probe(ctx context.Context, target model.Target) error {
	if now := b.running.Add(1); now > b.maxRunning.Load() {
		b.maxRunning.Store(now)
	}
	defer b.running.Add(-1)
	b.mu.Lock()
	script := b.script[target]
	result := script[min(b.probed[target], len(script)-1)]
	b.probed[target]++
	b.mu.Unlock()
	switch result {
	case 'x':
		return errors.New("TCP connect: connection refused")
	case 'n':
		return fmt.Errorf("TCP connect: %w: too many open files", ErrNotMade)
	case 's':
		<-ctx.Done()
		return fmt.Errorf("TCP connect: no answer: %w", ctx.Err())
	}
	return nil
}

// runChecker runs a Checker in a synctest bubble, and passes the number of Notify calls to the test function.
func runChecker(
	t *testing.T, script map[model.Target]string, scene func(*Checker, *fakeBackends, *atomic.Int32),
) {
	synctest.Test(t, func(t *testing.T) {
		b := &fakeBackends{script: script, probed: map[model.Target]int{},
			maxDelay: map[byte]time.Duration{}}
		var notified atomic.Int32
		checker := New(Config{Notify: func() { notified.Add(1) }, Observe: b.observe,
			MaxChecks: testSlots})
		checker.probe = b.probe
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		work.Go(func() { checker.Run(ctx) })
		scene(checker, b, &notified)
		cancel()
		work.Wait()
	})
}

func TestVerdictFollowsCheckResults(t *testing.T) {
	one := target(80)
	for name, test := range map[string]struct {
		script   string
		verdicts string // after each check, '.' up, 'x' down
		notified int32
	}{
		"a target that answers is up, without a notification": {script: ".....", verdicts: "....."},
		"the first check applies at once": {script: "xx", verdicts: "xx",
			notified: 1},
		"three consecutive failures take a target down": {script: ".xxxx", verdicts: "...xx",
			notified: 1},
		"two consecutive failures do not take a target down": {script: "xx..xx.xx.",
			verdicts: "xxx.......", notified: 2},
		"two consecutive answers bring a target back": {script: "xx.x..", verdicts: "xxxxx.",
			notified: 2},
		"checks that cannot run take no target down": {script: "n.nnnn", verdicts: "......"},
		"checks that cannot run bring no target back": {script: "nx.nn.", verdicts: ".xxxx.",
			notified: 2},
	} {
		t.Run(name, func(t *testing.T) {
			runChecker(t, map[model.Target]string{one: test.script},
				func(c *Checker, b *fakeBackends, notified *atomic.Int32) {
					if c.Verdict(one).Down {
						t.Error("an unknown target is down")
					}
					c.Change(targetsOf(one))
					if c.Verdict(one).Down {
						t.Error("a target without a finished check is down")
					}
					var got string
					for i := range test.script {
						for b.count(one) <= i {
							time.Sleep(100 * time.Millisecond)
							synctest.Wait()
						}
						if c.Down()[one] != c.Verdict(one).Down {
							t.Errorf("Down() is %v, but the verdict is %+v", c.Down(),
								c.Verdict(one))
						}
						if c.Verdict(one).Down {
							got += "x"
						} else {
							got += "."
						}
					}
					if got != test.verdicts || notified.Load() != test.notified {
						t.Errorf("verdicts %s with %d notifications, want %s with %d", got,
							notified.Load(), test.verdicts, test.notified)
					}
				})
		})
	}
}

func (b *fakeBackends) count(target model.Target) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.probed[target]
}

func TestVerdictNamesTheReasonOfAFailure(t *testing.T) {
	one, two := target(80), target(81)
	runChecker(t, map[model.Target]string{one: "x", two: "s"},
		func(c *Checker, _ *fakeBackends, _ *atomic.Int32) {
			c.Change(targetsOf(one, two))
			time.Sleep(10 * time.Second)
			for target, want := range map[model.Target]string{
				one: "TCP connect: connection refused",
				two: "TCP connect: no answer: context deadline exceeded",
			} {
				if got := c.Verdict(target); !got.Down || got.Reason != want {
					t.Errorf("%s: %+v, want %q", target.Addr, got, want)
				}
			}
		})
}

func TestSlowChecksKeepTheirInterval(t *testing.T) {
	fast, slow := target(80), target(81)
	runChecker(t, map[model.Target]string{fast: ".", slow: "s"},
		func(c *Checker, b *fakeBackends, _ *atomic.Int32) {
			c.Change(targetsOf(fast, slow))
			time.Sleep(100 * time.Second)
			// The interval is 5 s from start to start, even if a check waits 2 s for its timeout.
			for _, target := range []model.Target{fast, slow} {
				if got := b.count(target); got < 17 || got > 23 {
					t.Errorf("%s was checked %d times in 100 s, want about 20", target.Addr, got)
				}
			}
		})
}

func TestRetryIntervalAppliesOnlyUntilTheVerdictChanges(t *testing.T) {
	target := target(80)
	target.Check.Interval, target.Check.Retry = time.Minute, time.Second
	runChecker(t, map[model.Target]string{target: ".x"},
		func(c *Checker, b *fakeBackends, _ *atomic.Int32) {
			c.Change(targetsOf(target))
			// The first failure comes after 54 to 67 s, and two more within 3 s. Three intervals
			// would take 162 s.
			time.Sleep(75 * time.Second)
			if !c.Verdict(target).Down {
				t.Errorf("the target is up after %d checks", b.count(target))
			}
			time.Sleep(30 * time.Second)
			if got := b.count(target); got != 4 {
				t.Errorf("%d checks, want 4: a target that is down waits for the interval", got)
			}
		})
}

func TestChangeKeepsTheVerdictsOfOtherTargets(t *testing.T) {
	stays, goes, comes := target(80), target(81), target(82)
	runChecker(t, map[model.Target]string{stays: "x", goes: "x", comes: "."},
		func(c *Checker, b *fakeBackends, notified *atomic.Int32) {
			c.Change(targetsOf(stays, goes))
			time.Sleep(10 * time.Second)
			c.Change(map[model.Target]bool{goes: false, comes: true})
			if !c.Verdict(stays).Down || c.Verdict(goes).Down || c.Verdict(comes).Down {
				t.Errorf("stays %+v, goes %+v, comes %+v", c.Verdict(stays), c.Verdict(goes),
					c.Verdict(comes))
			}
			synctest.Wait()
			goesBefore, staysBefore := b.count(goes), b.count(stays)
			time.Sleep(60 * time.Second)
			if b.count(goes) != goesBefore {
				t.Errorf("a removed target was checked %d more times", b.count(goes)-goesBefore)
			}
			if b.count(stays) == staysBefore || b.count(comes) == 0 {
				t.Error("a target is not checked")
			}
			if notified.Load() != 2 {
				t.Errorf("%d notifications, want one for each target that went down",
					notified.Load())
			}
			c.Change(map[model.Target]bool{stays: false, comes: false, goes: true})
			if c.Verdict(goes).Down {
				t.Error("the verdict on a removed target was kept")
			}
			if down := c.Down(); len(down) != 0 {
				t.Errorf("Down() is %v, want only targets with a finished check", down)
			}
		})
}

// targetInSubnet returns a target in the subnet 192.0.N.0/24.
func targetInSubnet(network, host int) model.Target {
	t := target(80)
	t.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, byte(network), byte(host)}), 80)
	return t
}

func TestHangingNetworkDoesNotDelayOtherNetworks(t *testing.T) {
	script := map[model.Target]string{}
	for host := range 200 {
		script[targetInSubnet(1, host)] = "s"
		script[targetInSubnet(2, host)] = "s"
		script[targetInSubnet(3, host)] = "."
	}
	runChecker(t, script, func(c *Checker, b *fakeBackends, _ *atomic.Int32) {
		c.Change(keys(script))
		time.Sleep(60 * time.Second)
		if most := b.maxRunning.Load(); most > testSlots {
			t.Errorf("%d checks were under way at once, want %d at most", most, testSlots)
		}
		for target := range script {
			if hangs := target.Addr.Addr().As4()[2] != 3; c.Verdict(target).Down != hangs {
				t.Fatalf("%s is down: %v, want %v", target.Addr, !hangs, hangs)
			}
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		// The 400 hanging targets of two subnets need 160 concurrent checks all the time (2 s of every 5 s). The checks
		// of the third subnet must still start on time.
		for network, late := range b.maxDelay {
			if network != 3 && late < time.Second || network == 3 && late > 0 {
				t.Errorf("checks of network %d were late by up to %v", network, late)
			}
		}
		if len(b.maxDelay) != 3 {
			t.Errorf("delays were observed in the networks %v", b.maxDelay)
		}
	})
}

func TestFewCheckSlotsServeAllTargets(t *testing.T) {
	for limit := 1; limit <= 3; limit++ {
		s := checkLimiter{limit: limit, subnets: map[netip.Prefix]*subnetChecks{}}
		var running []*targetState
		started := map[*targetState]bool{}
		start := func(st *targetState) { running, started[st] = append(running, st), true }
		for host := range 12 {
			st := &targetState{target: targetInSubnet(host%3, host), heapIndex: unqueued}
			if s.acquire(st) {
				start(st)
			}
			if host%4 == 3 {
				st.removed = !started[st]
				started[st] = true
			}
		}
		for len(running) > 0 {
			if s.running > limit {
				t.Fatalf("%d of %d slots are used", s.running, limit)
			}
			s.release(running[0])
			running = running[1:]
			for st := s.acquireForWaiting(); st != nil; st = s.acquireForWaiting() {
				start(st)
			}
		}
		if len(started) != 12 || s.running != 0 || len(s.subnets) != 0 || len(s.waitingSubnets) != 0 {
			t.Errorf("with %d slots %d of 12 checks started, and the state is %+v",
				limit, len(started), s)
		}
	}
}

func keys(script map[model.Target]string) map[model.Target]bool {
	out := map[model.Target]bool{}
	for target := range script {
		out[target] = true
	}
	return out
}

func TestACanceledCheckChangesNoVerdict(t *testing.T) {
	one := target(80)
	runChecker(t, map[model.Target]string{one: "s"}, func(c *Checker, b *fakeBackends, _ *atomic.Int32) {
		c.Change(targetsOf(one))
		for b.running.Load() == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		c.Change(map[model.Target]bool{one: false})
		synctest.Wait()
		if b.running.Load() != 0 {
			t.Error("the check of a removed target still runs")
		}
		c.Change(targetsOf(one))
		for b.running.Load() == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		t.Cleanup(func() {
			if b.running.Load() != 0 || c.Verdict(one).Down {
				t.Errorf("after Run: %d checks under way, verdict %+v", b.running.Load(),
					c.Verdict(one))
			}
		})
	})
}

// A tenant could list another tenant's pod many times, so the checks of one address must not all start at once.
func TestFirstChecksOfOneAddressAreSpread(t *testing.T) {
	script := map[model.Target]string{}
	for port := range uint16(1000) {
		script[target(port+1)] = "."
	}
	all := map[model.Target]bool{}
	for target := range script {
		all[target] = true
	}
	runChecker(t, script, func(c *Checker, b *fakeBackends, _ *atomic.Int32) {
		c.Change(all)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		b.mu.Lock()
		defer b.mu.Unlock()
		if made := len(b.probed); made < 20 || made > 40 {
			t.Errorf("%d checks in the first 2 s, want some 30", made)
		}
	})
}
