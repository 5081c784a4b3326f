package drain

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// podDrain returns the drain of a pod in the given phase.
func podDrain(pod string, phase plan.PodListingState) plan.Drain {
	return plan.Drain{Frontend: web80, Backend: netip.MustParseAddrPort(pod), Pod: phase}
}

// drainPods returns a Tracker whose last plan has the given drains.
func drainPods(t *testing.T, draining ...plan.Drain) *Tracker {
	d := ingress(t).drains
	d.Update(nil, nil, plan.Result{Draining: draining})
	return d
}

func TestUnlistedPodIsGoneIfItWasTerminating(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := drainPods(t, podDrain("10.244.1.2:8080", plan.PodTerminating),
			podDrain("10.244.1.3:8080", plan.PodListed))
		for pod, want := range map[string]bool{"10.244.1.2:8080": true, "10.244.1.3:8080": false, "10.244.1.4:8080": false} {
			if _, gone := d.Progress(podDrain(pod, plan.PodUnlisted)); gone != want {
				t.Errorf("unlisted pod %s: gone %v, want %v", pod, gone, want)
			}
		}
		if _, gone := d.Progress(podDrain("10.244.1.2:8080", plan.PodTerminating)); gone {
			t.Error("a pod that still terminates counts as gone")
		}
	})
}

func TestUnlistedPodDrainsWhileItAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dead, alive := podDrain("10.244.1.2:8080", plan.PodUnlisted), podDrain("10.244.1.3:8080",
			plan.PodUnlisted)
		listed := podDrain("10.244.1.4:8080", plan.PodListed)
		d := drainPods(t, dead, alive, listed)
		silent := false
		d.podAnswers = func(_ context.Context, pod model.Target) bool {
			if pod.Addr == listed.Backend {
				t.Error("the speaker connects to a pod that Kubernetes lists")
			}
			return pod.Addr == alive.Backend || !silent
		}
		for _, silent = range []bool{true, false, true} { // one answered probe between two unanswered ones
			d.probePods(t.Context())
		}
		if _, gone := d.Progress(dead); gone {
			t.Error("a pod that answered after a silence counts as dead after one more")
		}
		d.probePods(t.Context())
		for _, drain := range []plan.Drain{dead, alive, listed} {
			if _, gone := d.Progress(drain); gone != (drain == dead) {
				t.Errorf("pod %s: gone %v", drain.Backend, gone)
			}
		}
	})
}

func TestPodThatRefusesConnectionsCountsAsAlive(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	pod := model.Target{Addr: netip.MustParseAddrPort(listener.Addr().String())}
	if !podAnswers(t.Context(), pod) {
		t.Error("a pod that takes connections counts as silent")
	}
	listener.Close()
	if !podAnswers(t.Context(), pod) {
		t.Error("a pod that refuses connections counts as silent")
	}
}

func TestHolderDrainsAPodWhileThePodLives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		drain := podDrain("10.244.1.2:8080", plan.PodUnlisted)
		for _, test := range []struct{ held, whilePodLives, ends bool }{
			{held: true, whilePodLives: true, ends: false},
			{held: false, whilePodLives: true, ends: true}, // another node has the connections
			{held: true, whilePodLives: false, ends: true}, // the pool has drainSeconds
		} {
			d := drainPods(t, drain)
			for _, known := range d.draining {
				known.canCountConnections, known.since = test.held, known.since.Add(-time.Hour)
			}
			drain.LastsWhilePodExists = test.whilePodLives
			if since, _ := d.Progress(drain); since >= time.Hour != test.ends {
				t.Errorf("%+v: the drain counts as %v old", test, since)
			}
		}
	})
}

func TestUnlistedPodIsProbedAtOnePort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ports []plan.Drain
		for _, port := range []string{"80", "81", "82"} {
			ports = append(ports, podDrain("10.244.1.2:"+port, plan.PodUnlisted))
		}
		d := drainPods(t, ports...)
		asked := 0
		d.podAnswers = func(context.Context, model.Target) bool { asked++; return false }
		for range failedProbesUntilDead {
			d.probePods(t.Context())
		}
		if asked != failedProbesUntilDead {
			t.Errorf("asked %d times, want %d", asked, failedProbesUntilDead)
		}
		for _, port := range ports {
			if _, gone := d.Progress(port); !gone {
				t.Errorf("%s still drains", port.Backend)
			}
		}
	})
}

// BenchmarkProbePods probes a thousand pods with ten ports each. The time matters, because the planner is blocked while
// the results are recorded.
func BenchmarkProbePods(b *testing.B) {
	d := &Tracker{notify: func() {}, draining: map[backendKey]*backendState{}}
	d.podAnswers = func(context.Context, model.Target) bool { return true }
	for pod := range 1000 {
		addr := netip.AddrFrom4([4]byte{10, 244, byte(pod >> 8), byte(pod)})
		for port := range uint16(10) {
			key := backendKey{backend: netip.AddrPortFrom(addr, 8000+port)}
			d.draining[key] = &backendState{podPhase: plan.PodUnlisted}
		}
	}
	for b.Loop() {
		d.probePods(b.Context())
	}
}
