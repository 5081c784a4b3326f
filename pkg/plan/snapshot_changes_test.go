package plan

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// With DSR and a scheduler that does not hash, two nodes with one VIP would pass a packet back and forth.
func TestAPlannerFollowsAHolderThatLeavesAndStays(t *testing.T) {
	const address = "10.87.2.10"
	frontend := web()
	frontend.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes}
	frontend.Forwarding = v1alpha1.ForwardDirect
	frontend.Scheduler = "rr"
	snapshot := newHistory(1).Snapshot
	snapshot.VIPs = []*v1alpha1.VIP{vip(address, frontend)}
	snapshot.Held = map[string]bool{address: true}
	var planner Planner
	expect := func(leaving bool, want int) {
		t.Helper()
		snapshot.Leaving = map[string]bool{address: leaving}
		serving := 0
		for _, backend := range planner.Node(snapshot).State.VIPs.VirtualServices()[0].Backends {
			if backend.Weight > 0 {
				serving++
			}
		}
		if serving != want {
			t.Errorf("leaving is %t, and %d nodes get connections, want %d", leaving, serving, want)
		}
	}
	expect(false, 3)
	expect(true, 1)
	expect(false, 3)
}
