package plan

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestAClosedPortWaitsForTheFirstCheck(t *testing.T) {
	database := web()
	database.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"10.87.0.3", "10.87.0.4"}}
	database.HealthCheck = &v1alpha1.HealthCheck{WhenAllFail: v1alpha1.FailClosed}
	var snapshot Snapshot
	planForNode1(func(s *Snapshot) { snapshot = *s }, nil, "10.87.2.10", database)
	var planner Planner
	expect := func(when string, want ...string) Result {
		t.Helper()
		result := planner.Node(snapshot)
		snapshot.Previous = result.State.VIPs
		if diff := cmp.Diff(want, lines(result.State.VIPs.VirtualServices()[0].Backends)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", when, diff)
		}
		return result
	}
	expect("at the start", "10.87.0.3:80 0", "10.87.0.4:80 0")
	result := expect("before any result", "10.87.0.3:80 0", "10.87.0.4:80 0")
	snapshot.HasResult = map[model.Target]bool{result.VIPPlans[0].Checked[0].Target: true}
	expect("after the first has passed", "10.87.0.3:80 1", "10.87.0.4:80 0")
	snapshot.HasResult = nil
	expect("after a restart", "10.87.0.3:80 1", "10.87.0.4:80 0")
}
