package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// witnesses is the number of nodes that a speaker pings whether they have backends or not. Their silence
	// shows that the speaker's own node is cut off.
	witnesses = 8
	// Reasons of the events about a dead Node.
	reasonNodeDead, reasonNodeAlive = "NodeDead", "NodeAlive"
)

// deadNodes pings the nodes with backends, on the holder and on standbys, and reports the dead ones. Only
// the reconcile goroutine uses deadNodes.
type deadNodes struct {
	config   Config
	hosts    map[string]int  // number of VIPs for each of plan.VIPPlan.Hosts
	nextHops map[string]bool // see nextHops.pinged
	watched  map[string][]netip.Addr
	result   *nodeping.Result
	byHost   map[string]string // see plan.Snapshot.DeadNodes
	// reported has the dead nodes with backends of VIPs that this node reports, sorted.
	reported []string
	first    bool // isFirstLiving at the last report
}

func newDeadNodes(config Config) *deadNodes {
	return &deadNodes{config: config, hosts: map[string]int{}, result: &nodeping.Result{}}
}

// readPings takes over the result of the pings.
func (d *deadNodes) readPings(ctx context.Context, nodeInfos []plan.NodeInfo) {
	if d.config.Pinger == nil || d.config.Pinger.Result() == d.result {
		return
	}
	before := d.result
	d.result = d.config.Pinger.Result()
	d.config.Metrics.recordPings(before, d.result)
	if slices.Equal(before.Dead, d.result.Dead) {
		return
	}
	klog.FromContext(ctx).Info("The list of dead nodes has changed", "dead", d.result.Dead)
	d.byHost = map[string]string{}
	for _, node := range d.result.Dead {
		d.byHost[node] = node
		if i, found := findNode(nodeInfos, node); found {
			for _, addr := range nodeInfos[i].Addresses {
				d.byHost[addr.String()] = node
			}
		}
	}
}

func findNode(nodeInfos []plan.NodeInfo, node string) (int, bool) {
	return slices.BinarySearchFunc(nodeInfos, node, func(m plan.NodeInfo, node string) int { return strings.Compare(m.Name, node) })
}

// updatePingTargets chooses the nodes to ping, according to the changed plans and the next hops.
func (d *deadNodes) updatePingTargets(changed changes, all *nodes, nextHops map[string]bool) {
	if d.config.Pinger == nil {
		return
	}
	differs := all.changed || !maps.Equal(d.nextHops, nextHops)
	d.nextHops = nextHops
	for _, change := range changed {
		was, now := change.was.planned().Hosts, change.now.planned().Hosts
		if slices.Equal(was, now) {
			continue
		}
		for _, host := range now {
			d.hosts[host]++
			differs = differs || d.hosts[host] == 1
		}
		for _, host := range was {
			d.hosts[host]--
			if d.hosts[host] == 0 {
				delete(d.hosts, host)
				differs = true
			}
		}
	}
	if !differs {
		return
	}
	wanted := d.chooseNodesToPing(all.all)
	if !maps.EqualFunc(d.watched, wanted, slices.Equal) {
		d.watched = wanted
		d.config.Pinger.Watch(wanted)
	}
}

// chooseNodesToPing returns the other nodes with backends, the next hops, and the witnesses. These follow this node by
// name, so that no node is the witness of all.
func (d *deadNodes) chooseNodesToPing(nodeInfos []plan.NodeInfo) map[string][]netip.Addr {
	self, _ := findNode(nodeInfos, d.config.Node)
	chosen, needed := map[string][]netip.Addr{}, false
	for i := range nodeInfos {
		nodeInfo := &nodeInfos[(self+i)%len(nodeInfos)]
		isUsed := d.hosts[nodeInfo.Name] > 0 || d.nextHops[nodeInfo.Name] ||
			slices.ContainsFunc(nodeInfo.Addresses, func(addr netip.Addr) bool { return d.hosts[addr.String()] > 0 })
		if nodeInfo.Name == d.config.Node || !isUsed && (!nodeInfo.Ready || len(chosen) >= witnesses) {
			continue
		}
		addresses := slices.DeleteFunc([]netip.Addr{nodeInfo.Address(true), nodeInfo.Address(false)},
			func(addr netip.Addr) bool { return !addr.IsValid() })
		if len(addresses) > 0 {
			chosen[nodeInfo.Name] = addresses
			needed = needed || isUsed
		}
	}
	if !needed {
		return nil
	}
	return chosen
}

// report makes one event of a Node that dies or returns, however many VIPs have backends there.
func (d *deadNodes) report(changed changes, rows []*row, speakers map[string]election.Info) {
	first := d.isFirstLiving(speakers)
	if first == d.first && !changed.touch(func(was, now *row) bool { return !slices.Equal(was.deadBackends(first), now.deadBackends(first)) }) {
		return
	}
	d.first = first
	dead := map[string]bool{}
	for _, r := range rows {
		for _, backend := range r.deadBackends(first) {
			dead[backend.Node] = true
		}
	}
	for _, node := range d.config.Cluster.Nodes() {
		_, reported := slices.BinarySearch(d.reported, node.Name)
		switch {
		case dead[node.Name] && !reported:
			d.config.Recorder.Event(node, corev1.EventTypeWarning, reasonNodeDead,
				"node "+d.config.Node+": "+reason.DeadNode.For(node.Name).String())
		case reported && !dead[node.Name] && d.answersPings(node.Name):
			d.config.Recorder.Event(node, corev1.EventTypeNormal, reasonNodeAlive,
				"node "+d.config.Node+": node "+node.Name+" answers again, and its backends get connections")
		}
	}
	d.reported = slices.Sorted(maps.Keys(dead))
}

// isFirstLiving reports whether some node is dead, and this speaker is the first living speaker by name. The first speaker
// reports the BGP VIPs. A dead speaker stays the first for half a minute.
func (d *deadNodes) isFirstLiving(speakers map[string]election.Info) bool {
	if len(d.byHost) == 0 {
		return false
	}
	for node := range speakers {
		if node < d.config.Node && d.byHost[node] == "" {
			return false
		}
	}
	return true
}

func (d *deadNodes) answersPings(node string) bool {
	return d.watched[node] != nil && !slices.Contains(d.result.Dead, node) && !slices.Contains(d.result.Unknown, node)
}

// deadBackends returns the VIP's backends on dead nodes, if this node is the one that reports them.
func (r *row) deadBackends(firstLiving bool) []model.DeadBackend {
	if r.reportsBackends || r.reports || firstLiving && r.routed {
		return r.planned().Dead
	}
	return nil
}
