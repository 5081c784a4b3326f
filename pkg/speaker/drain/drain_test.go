package drain

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

var (
	web80 = model.Frontend{Addr: vip4, Port: 80, Proto: model.TCP}
	node2 = netip.MustParseAddrPort("10.87.0.2:8080")

	bothServe  = []string{"10.87.0.1:8080 1", "10.87.0.2:8080 1"}
	node2Ends  = []string{"10.87.0.1:8080 1", "10.87.0.2:8080 0"}
	node2Ended = []string{"10.87.0.1:8080 1"}
)

// drained returns node n3 just after one of its two backends was removed while it had connections.
func drained(t *testing.T, holds bool, connections int) *node {
	n := newIngressNode(t)
	n.vip.Spec.Frontends[0].HealthCheck = nil
	n.wantWeights(holds, bothServe)
	n.kernel.IPVS.Connect(web80, node2, connections)
	n.nodes = n.nodes[:1]
	n.wantWeights(holds, node2Ends)
	return n
}

// wantWeights runs a reconcile, and fails the test unless the backends have the expected weights.
func (n *node) wantWeights(holds bool, want []string) {
	n.Helper()
	if got := n.reconcile(holds); !slices.Equal(got, want) {
		n.Errorf("the backends are %v, want %v", got, want)
	}
}

func (n *node) count() {
	n.Helper()
	if err := n.drains.countConnections(); err != nil {
		n.Fatal(err)
	}
}

// pass advances the drain timers.
func (n *node) pass(time time.Duration) {
	for _, drain := range n.drains.draining {
		drain.since = drain.since.Add(-time)
	}
}

func TestShorterDrainSecondsApplyToARunningDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := drained(t, true, 2)
		n.count()
		n.pass(20 * time.Second)
		limit := int32(10)
		n.vip.Spec.Frontends[0].DrainSeconds = &limit
		n.wantWeights(true, node2Ended)
		if len(n.events.Events) != 1 ||
			!strings.HasSuffix(
				n.events.Events[0],
				"with 2 connections still open, because drainSeconds (10) expired",
			) {
			t.Errorf("events %q", n.events.Events)
		}
	})
}

func TestReturningBackendStopsDraining(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := drained(t, true, 2)
		gone := n.nodes
		n.nodes = newIngressNode(t).nodes
		n.wantWeights(true, bothServe)
		n.pass(time.Hour)
		n.nodes = gone
		n.wantWeights(true, node2Ends) // a new drain starts with the full timeout
	})
}

func TestStandbyDrainsBackendsUntilTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := drained(t, false, 0)
		n.count()
		n.wantWeights(false, node2Ends) // a standby cannot count the connections, so it keeps the backend
		n.pass(300 * time.Second)
		n.wantWeights(false, node2Ended)
		if len(n.events.Events) != 0 {
			t.Errorf("a standby recorded the events %q", n.events.Events)
		}
	})
}

func TestRestartedSpeakerContinuesDrains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIngressNode(t)
		n.vip.Spec.Frontends[0].HealthCheck = nil
		n.wantWeights(true, bothServe)
		n.nodes = n.nodes[:1]
		n.start()
		n.wantWeights(true, node2Ends)
		n.start()
		n.wantWeights(true, node2Ends)
		n.count()
		n.wantWeights(true, node2Ended)
		n.start()
		n.wantWeights(true, node2Ended)
	})
}

func TestRestartedSpeakerKnowsItsDSRAddresses(t *testing.T) {
	n := newIngressNode(t)
	if _, err := n.kernel.Addresses.ConfigureDSR([]model.DSRBackend{{Frontend: web80}}); err != nil {
		t.Fatal(err)
	}
	if err := n.drains.Load(); err != nil || !n.drains.Planned().Find(vip4).IsDSRBackend(model.Frontend{Addr: vip4}) {
		t.Errorf("the previous state is %v, error %v", n.drains.Planned().DSRBackends(), err)
	}
}

// While all backends are down, they all get connections. So a backend starts to drain only when another backend has
// recovered.
func TestDrainStartsWhenAnotherBackendRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIngressNode(t)
		n.wantWeights(true, bothServe)
		for _, addr := range []string{"10.87.0.1:1936", "10.87.0.2:1936"} {
			n.checker.Fail(n.target(addr), "HTTP GET /: status 503 Service Unavailable")
		}
		n.wantWeights(true, bothServe)
		n.pass(time.Hour)
		n.checker.Fail(n.target("10.87.0.1:1936"), "")
		n.wantWeights(true, node2Ends)
		n.count()
		// A backend that is down may recover, so it stays in IPVS even when it has no connections.
		n.wantWeights(true, node2Ends)
		if draining := n.draining.value; draining != 0 {
			t.Errorf("the metric says that %v backends drain", draining)
		}
		n.pass(time.Minute)
		n.wantWeights(true, node2Ended)
	})
}

func TestFailedBackendIsRemovedAndAddedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newIngressNode(t)
		at := int32(0)
		n.vip.Spec.Frontends[0].HealthCheck.RemoveAfterSeconds = &at
		n.wantWeights(true, bothServe)
		n.checker.Fail(n.target("10.87.0.2:1936"), "HTTP GET /: connection refused")
		n.wantWeights(true, node2Ended)
		n.wantWeights(true, node2Ended)
		n.checker.Fail(n.target("10.87.0.2:1936"), "")
		n.wantWeights(true, bothServe)
	})
}

// failing is an IPVS table that cannot be read.
type failing struct{}

var errRead = errors.New("the kernel did not answer")

func (failing) VirtualServices() ([]model.VirtualService, error) { return nil, errRead }
func (failing) Frontends() ([]model.Frontend, error)             { return nil, errRead }
func (failing) Has(model.Frontend) (bool, error)                 { return false, errRead }

func (failing) VirtualService(model.Frontend) (model.VirtualService, bool, error) {
	return model.VirtualService{}, false, errRead
}
func (failing) Connections(model.Frontend) (map[netip.AddrPort]int, error)     { return nil, errRead }
func (failing) OpenConnections(model.Frontend) (map[netip.AddrPort]int, error) { return nil, errRead }
func (failing) Apply([]ipvs.Change) (int, error)                               { return 0, errRead }
func (failing) ApplyAtOnce([]ipvs.Change) error                                { return errRead }
func (failing) BackendsAsAdded(model.Frontend) ([]model.Backend, error)        { return nil, errRead }

func TestUnreadableIPVSTableEndsNoDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := drained(t, true, 0)
		n.drains.ipvs = failing{}
		if err := n.drains.countConnections(); !errors.Is(err, errRead) {
			t.Errorf("count: error %v", err)
		}
		n.wantWeights(true, node2Ends)
		n.start()
		n.drains.ipvs = failing{}
		if err := n.drains.Load(); !errors.Is(err, errRead) {
			t.Errorf("load: error %v", err)
		}
		n.drains.ipvs = n.kernel.IPVS
		n.wantWeights(true, node2Ends)
	})
}

func TestDrainDeadlineEventBelongsToTheDrainedVIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := drained(t, true, 1)
		other := n.vip.DeepCopy()
		other.Name, other.Spec.Address = vip6.String(), vip6.String()
		n.drains.reportDrainTimeout([]*v1alpha1.VIP{other, n.vip},
			plan.Drain{Frontend: web80, Backend: node2}, 1)
		n.drains.reportDrainTimeout([]*v1alpha1.VIP{other}, plan.Drain{Frontend: web80, Backend: node2}, 1)
		if len(n.events.Events) != 1 || !strings.HasPrefix(n.events.Events[0], n.vip.Name+" ") {
			t.Errorf("events %q, want one of %s", n.events.Events, n.vip.Name)
		}
	})
}
