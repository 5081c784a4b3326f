package drain

import (
	"context"
	"net"
	"net/netip"
	"syscall"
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
	d := newIngressNode(t).drains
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
		d.probe = func(_ context.Context, pod model.Target) error {
			if pod.Addr == listed.Backend {
				t.Error("the speaker connects to a pod that Kubernetes lists")
			}
			if pod.Addr == alive.Backend || !silent {
				return nil
			}
			return context.DeadlineExceeded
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
	var backend backendState
	isGone := func() (gone bool) {
		for range failedProbesUntilDead {
			gone = backend.recordProbe(connectToPod(t.Context(), pod))
		}
		return gone
	}
	if isGone() {
		t.Error("a pod that takes connections counts as silent")
	}
	listener.Close()
	if isGone() {
		t.Error("a pod that refuses connections counts as silent")
	}
}

func TestHostNetworkPodIsGoneAfterRefusingForTheDrainTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, pod := podDrain("10.87.0.2:80", plan.PodUnlisted), podDrain("10.244.1.2:80", plan.PodUnlisted)
		host.Limit, pod.Limit, host.OnHostNetwork = time.Minute, time.Minute, true
		d := drainPods(t, host, pod)
		for i, step := range []struct {
			answer error
			gone   bool
		}{{syscall.ECONNREFUSED, false}, {nil, false}, {syscall.ECONNREFUSED, false}, {syscall.ECONNREFUSED, true}} {
			d.probe = func(context.Context, model.Target) error { return step.answer }
			d.probePods(t.Context())
			_, hostGone := d.Progress(host)
			if _, podGone := d.Progress(pod); hostGone != step.gone || podGone {
				t.Errorf("after %d minutes, the pod on the host network is gone: %t, and the other pod: %t", i, hostGone, podGone)
			}
			time.Sleep(time.Minute)
		}
	})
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
		d.probe = func(context.Context, model.Target) error { asked++; return context.DeadlineExceeded }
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
	d.probe = func(context.Context, model.Target) error { return nil }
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
