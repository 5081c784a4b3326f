package speaker

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/plan"
)

func TestASpeakerPingsTheNodesOfBackends(t *testing.T) {
	var nodes []plan.NodeInfo
	for i := range 1000 {
		nodes = append(nodes, plan.NodeInfo{
			Name: fmt.Sprintf("n%03d", i), Ready: i != 998, Addresses: []netip.Addr{netip.MustParseAddr(fmt.Sprint("fd00::", i))},
		})
	}
	for hosts, want := range map[string]string{
		"":               "",
		"n995 fd99::1":   "",
		"n500 fd00::600": "n500 n600",
	} {
		d := newDeadNodes(Config{Node: "n995"})
		for host := range strings.FieldsSeq(hosts) {
			d.backends.count([]plan.HostBackend{{Host: host}}, 1)
		}
		if got := strings.Join(slices.Sorted(maps.Keys(d.chooseTargets(nodes, election.Status{}))), " "); got != want {
			t.Errorf("with backends on %q the speaker pings %q, want %q", hosts, got, want)
		}
	}
}

// Choosing the nodes to ping looks at every node of the cluster.
func TestAReconcileWithoutChangesChoosesNoNodesToPing(t *testing.T) {
	d := newDeadNodes(Config{Node: "n1", Pinger: &nodeping.Pinger{}})
	all := &nodes{all: []plan.NodeInfo{{Name: "n2", Ready: true, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}}}
	if allocations := testing.AllocsPerRun(10, func() { d.updatePingTargets(nil, all, nil, election.Status{}) }); allocations > 0 {
		t.Errorf("it takes %v allocations, want none", allocations)
	}
}

func TestRoutesToPodsAreReadForChangedNodesAndAtAResync(t *testing.T) {
	lookups := 0
	d := newDeadNodes(Config{GatewayTo: func(netip.Addr) netip.Addr {
		lookups++
		return netip.Addr{}
	}})
	var all []plan.NodeInfo
	for i, name := range []string{"n1", "n2", "n3"} {
		all = append(all, plan.NodeInfo{Name: name, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i)})}})
		d.backends.count([]plan.HostBackend{{Host: name, Addr: netip.MustParseAddrPort("10.244.0.1:80")}}, 1)
	}
	check := func(when string, want int) {
		lookups = 0
		d.chooseTargets(slices.Clone(all), election.Status{})
		if lookups != want {
			t.Errorf("%s: %d lookups, want %d", when, lookups, want)
		}
	}
	check("at first", 3)
	all[1].Ready = true
	check("after a change of one node", 1)
	d.rerouted.Store(true)
	check("at a resync", 3)
	check("without a change", 0)
	for i := range 100 {
		name := fmt.Sprintf("w%03d", i)
		all = append(all, plan.NodeInfo{Name: name, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{198, 51, 100, byte(i)})}})
		d.backends.count([]plan.HostBackend{{Host: name, Addr: netip.MustParseAddrPort("10.244.0.1:80")}}, 1)
	}
	check("with new nodes", 100)
	d.rerouted.Store(true)
	check("at a resync of a large cluster", 32)
}

func TestAmongManyNodesATakeoverComesBeforeChangedNodes(t *testing.T) {
	start := time.Now()
	n := nodes{all: make([]plan.NodeInfo, 101)}
	check := func(after time.Duration, silent string, want time.Duration) {
		t.Helper()
		if got := n.waitForTakeover(election.Status{Settled: true, Silent: strings.Fields(silent)}, start.Add(after)); got != want {
			t.Errorf("%d nodes, %q silent after %v: they wait %v, want %v", len(n.all), silent, after, got, want)
		}
	}
	check(0, "", 0)
	check(0, "n1", 500*time.Millisecond)
	check(400*time.Millisecond, "n1 n2", 100*time.Millisecond)
	check(500*time.Millisecond, "n1 n2 n3", 0)
	n.all = n.all[:100]
	check(time.Second, "n1", 0)
}
