package speaker

import (
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Reasons of the events about a dead Node.
const reasonNodeDead, reasonNodeAlive = "NodeDead", "NodeAlive"

// deadNodes pings the nodes with backends, on the holder and on standbys, and reports the dead ones. Only
// the reconcile goroutine uses deadNodes.
type deadNodes struct {
	config    Config
	backends  backendIndex
	nextHops  map[string]bool // see nextHops.pinged
	watched   map[string]nodeping.Target
	outdated  bool             // watched must be chosen again
	result    *nodeping.Result // by target
	byNode    nodeping.Result
	byHost    map[string]string // see plan.Snapshot.DeadNodes
	changedAt time.Time         // of byHost
	// reported has the dead nodes with backends of VIPs that this node reports, sorted.
	reported []string
	first    bool // isFirstLiving at the last report
	// rerouted says that the routes to the pods of any node may have changed. Any goroutine may set it.
	rerouted atomic.Bool
}

func newDeadNodes(config Config) *deadNodes {
	return &deadNodes{config: config, backends: backendIndex{byHost: map[string]map[plan.HostBackend]int{}}}
}

// LivenessCheck returns a check that asks a node at the port of the liveness messages.
func LivenessCheck(peers *liveness.Monitor) nodeping.Check {
	return func(ctx context.Context, node string, _ netip.Addr) nodeping.Evidence {
		switch speaker, kernel := peers.Answers(ctx, node); {
		case speaker:
			return nodeping.Program
		case kernel:
			return nodeping.Kernel
		}
		return nodeping.Silence
	}
}

// readPings takes over the result of the pings. A new speaker begins with the dead nodes in the heartbeats.
func (d *deadNodes) readPings(ctx context.Context, nodeInfos []plan.NodeInfo, reported map[string]election.Info) {
	if d.config.Pinger == nil || d.config.Pinger.Result() == d.result {
		return
	}
	starts, before := d.result == nil, d.byNode
	d.result = d.config.Pinger.Result()
	d.outdated = true
	dead := map[string]bool{}
	for _, target := range d.result.Dead {
		if !strings.HasSuffix(target, tunnelNetwork) {
			dead[strings.TrimSuffix(target, podNetwork)] = true
		}
	}
	d.byNode.Dead = slices.Sorted(maps.Keys(dead))
	d.byNode.Unknown = slices.DeleteFunc(slices.Clone(d.result.Unknown), func(target string) bool { return strings.Contains(target, "/") })
	d.config.Metrics.recordPings(&before, &d.byNode)
	switch {
	case starts:
		maps.Copy(dead, deadNodesIn(reported))
		delete(dead, d.config.Node)
	case slices.Equal(before.Dead, d.byNode.Dead):
		return
	default:
		klog.FromContext(ctx).Info("The list of dead nodes has changed", "dead", d.byNode.Dead)
	}
	d.byHost = map[string]string{}
	d.changedAt = time.Now()
	for node := range dead {
		if i, found := findNode(nodeInfos, node); found {
			for _, addr := range nodeInfos[i].Addresses {
				d.byHost[addr.String()] = node
			}
		} else if starts {
			continue // no ping could bring it back
		}
		d.byHost[node] = node
	}
}

// deadNodesIn returns the nodes that any of some heartbeats calls dead.
func deadNodesIn(heartbeats map[string]election.Info) map[string]bool {
	dead := map[string]bool{}
	for _, info := range heartbeats {
		for _, node := range info.DeadNodes {
			dead[node] = true
		}
	}
	return dead
}

// withoutTunnels returns the nodes that only the pod network reaches, as when their management link fails. A first
// address that has never answered counts if the heartbeat of its node has ended, too.
func (d *deadNodes) withoutTunnels(status election.Status) (nodes []string) {
	if d.config.Pinger == nil {
		return nil
	}
	result := d.config.Pinger.Result()
	silent := slices.Concat(result.Dead, result.Unknown)
	for i, target := range silent {
		node, isTunnel := strings.CutSuffix(target, tunnelNetwork)
		if !isTunnel || slices.Contains(result.Dead, node+podNetwork) {
			continue
		}
		_, lives := status.Speakers[node]
		if i < len(result.Dead) || !lives && !status.Reported[node].Resting && !slices.Contains(silent, node+podNetwork) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func findNode(nodeInfos []plan.NodeInfo, node string) (int, bool) {
	return slices.BinarySearchFunc(nodeInfos, node, func(m plan.NodeInfo, node string) int { return strings.Compare(m.Name, node) })
}

// updatePingTargets chooses the nodes to ping, according to the changed plans and the next hops. No event tells of
// new routes to pods, so it also chooses at each resync.
func (d *deadNodes) updatePingTargets(changed changes, all *nodes, nextHops map[string]bool, status election.Status) {
	if d.config.Pinger == nil {
		return
	}
	differs := all.changed || !maps.Equal(d.nextHops, nextHops) || d.outdated
	d.nextHops = nextHops
	for _, change := range changed {
		if was, now := change.was.planned().Hosts, change.now.planned().Hosts; !slices.Equal(was, now) {
			if slices.ContainsFunc(now, d.backends.isFirstPod) {
				d.rerouted.Store(true)
			}
			added := d.backends.count(now, 1)
			removed := d.backends.count(was, -1)
			differs = differs || added || removed
		}
	}
	if !differs && !d.rerouted.Load() {
		return
	}
	d.outdated = false
	if wanted := d.chooseTargets(all.all, status); !reflect.DeepEqual(d.watched, wanted) {
		d.watched = wanted
		d.config.Pinger.Watch(wanted)
	}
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
	return d.backends.nodes[node] != nil && d.byHost[node] == "" && !slices.Contains(d.byNode.Unknown, node)
}

// refuge returns a candidate that has or reaches a backend of a VIP, if this node holds the VIP and reaches no backend
// through the pod network. stranded says that the answer may change without an event.
func (d *deadNodes) refuge(r *row, status election.Status) (node string, stranded bool) {
	hosts := r.planned().Hosts
	if !r.held || r.candidacy == nil || slices.ContainsFunc(hosts, func(b plan.HostBackend) bool { return d.byHost[b.Host] == "" }) {
		return "", false
	}
	for _, b := range hosts {
		if slices.Contains(status.Silent, b.Host) || !slices.Contains(d.result.Dead, b.Host+podNetwork) {
			continue
		}
		if !slices.Contains(r.candidacy.Nodes, b.Host) {
			if other := d.candidateThatReaches(b.Host, r.candidacy.Nodes, status); other != "" {
				return other, true
			}
			stranded = stranded || time.Since(d.changedAt) < peersAgreeWithin
			continue
		}
		silent, heard := status.SilentFor[b.Host]
		if heard && silent < election.DefaultTiming().Silence {
			return b.Host, true
		}
		stranded = stranded || heard
	}
	return "", stranded
}

// podsUnreached returns election.Info.PodsUnreached.
func (d *deadNodes) podsUnreached() (nodes []string) {
	if d.result == nil {
		return nil
	}
	for _, target := range slices.Concat(d.result.Dead, d.result.Unknown) {
		if node, isPods := strings.CutSuffix(target, podNetwork); isPods && len(nodes) < publishedDeadNodes {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// peersAgreeWithin is the time after which the heartbeats of the peers also name a node that has died.
const peersAgreeWithin = 1500 * time.Millisecond

// candidateThatReaches returns another candidate that reaches the pods of a node, or "".
func (d *deadNodes) candidateThatReaches(dead string, candidates []string, status election.Status) string {
	if time.Since(d.changedAt) < peersAgreeWithin {
		return ""
	}
	for _, node := range candidates {
		unreached := status.Speakers[node].PodsUnreached
		reaches := len(unreached) < publishedDeadNodes && !slices.Contains(unreached, dead)
		if reaches && node != d.config.Node && !slices.Contains(status.CannotWrite, node) {
			return node
		}
	}
	return ""
}

// deadBackends returns the VIP's backends on dead nodes, if this node reports the VIP.
func (r *row) deadBackends(firstLiving bool) []model.DeadBackend {
	if r.reportsBackends || r.reports || firstLiving && r.routed {
		return r.planned().Dead
	}
	return nil
}
