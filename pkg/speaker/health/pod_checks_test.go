package health

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// The script backend-policy in e2e/scripts tests how nodes exchange these results.

func TestAHeartbeatNamesEveryFailedPodInLimitedSpace(t *testing.T) {
	sound := netip.MustParseAddrPort("10.1.1.1:80")
	for name, test := range map[string]struct {
		pods, ports int
		concernsAll bool
	}{"few": {2, 2, false}, "many ports": {3, 100, false}, "many pods": {200, 1, true}} {
		checks, down := newPodChecks("n1"), map[model.Target]bool{}
		for i := range test.pods * test.ports {
			pod := netip.AddrFrom4([4]byte{10, 0, 0, byte(i % test.pods)})
			target := model.Target{Addr: netip.AddrPortFrom(pod, uint16(1+i))}
			down[target] = true
			checks.addReferences(plan.CheckedBackend{Target: target, Node: "n1"}, 1)
		}
		told, _ := checks.forHeartbeat(down, 1)
		if len(told.Failed) > maxPublishedFailures || told.Fails(sound) != test.concernsAll {
			t.Errorf("%s: the heartbeat has %v", name, told.Failed)
		}
		for target := range down {
			if !told.Fails(target.Addr) {
				t.Errorf("%s: %s is missing", name, target.Addr)
			}
		}
	}
}
