package election

import (
	"slices"
	"testing"
	"time"

	"k8s.io/klog/v2"
)

// TestAReturnedHolderWaitsUntilTheOutageIsOver lets node b serve a VIP whose Lease names node a. A slow renewal of
// node a has succeeded, but a later request has failed.
func TestAReturnedHolderWaitsUntilTheOutageIsOver(t *testing.T) {
	const vip = "10.0.0.1"
	for failedAt, want := range map[Instant]bool{99*second + second/2: false, 50 * second: true} {
		view := scene()
		view.Policy, view.FailedAt = Hold, failedAt
		view.Liveness = map[string]PeerLiveness{"b": answering, "c": answering}
		view.Provisional = map[string]Provisional{vip: {Holder: view.Self, Node: "b", ProbeAt: 110 * second}}
		if holds := slices.Contains(Decide(100*second, DefaultTiming(), view).Hold, vip); holds != want {
			t.Errorf("a request failed at %v: node a holds the VIP: %t, want %t", failedAt, holds, want)
		}
	}
}

func TestOneUnansweredProbeDoesNotForgetAProvisionalHolder(t *testing.T) {
	const vip = "10.0.0.1"
	s := NewState("a", DefaultTiming(), Hold, time.Now, klog.Logger{})
	p := Provisional{Node: "b"}
	for probe, want := range []string{"b", ""} {
		p.ProbeAt = never
		s.view.Provisional = map[string]Provisional{vip: p}
		s.Probed(100*second, []string{vip}, nil)
		p = s.view.Provisional[vip]
		if p.Node != want {
			t.Errorf("after %d unanswered probes the VIP is on node %q, want %q", probe+1, p.Node, want)
		}
	}
}
