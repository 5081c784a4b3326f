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
	"github.com/fairlead/fairlead/pkg/speaker/peers"
)

// Reasons of the events about a dead Node.
const reasonNodeDead, reasonNodeAlive = "NodeDead", "NodeAlive"

// deadNodes pings the nodes with backends, on the holder and on standbys, and reports the dead ones: see peers.Peer.Dead.
// Only the reconcile goroutine uses deadNodes.
type deadNodes struct {
	config    Config
	backends  backendIndex
	nextHops  map[string]bool // see nextHops.pinged
	watched   map[nodeping.Path]nodeping.Target
	outdated  bool              // watched must be chosen again
	peers     *peers.Table      // of this reconcile
	byHost    map[string]string // see plan.Snapshot.DeadNodes
	changedAt time.Time         // of byHost
	// reported has the dead nodes with backends of VIPs that this node reports, sorted.
	reported []string
	first    bool // peers.Table.ReportsDeadNodes at the last report
	// rerouted says that the routes to the pods of any node may have changed. Any goroutine may set it.
	rerouted atomic.Bool
}

func newDeadNodes(config Config) *deadNodes {
	return &deadNodes{config: config, peers: &peers.Table{}, backends: backendIndex{byHost: map[string]map[plan.HostBackend]int{}}}
}

// LivenessCheck returns a check that asks a node at the port of the peer keepalives.
func LivenessCheck(monitor *liveness.Monitor) nodeping.Check {
	return func(ctx context.Context, path nodeping.Path, _ netip.Addr) nodeping.Evidence {
		if path.To != nodeping.ToNode {
			return nodeping.Silence
		}
		switch speaker, kernel := monitor.Answers(ctx, path.Node); {
		case speaker:
			return nodeping.Program
		case kernel:
			return nodeping.Kernel
		}
		return nodeping.Silence
	}
}

// pings returns the latest result of the pings, or nil.
func (d *deadNodes) pings() *nodeping.Result {
	if d.config.Pinger == nil {
		return nil
	}
	return d.config.Pinger.Result()
}

// follow takes the dead nodes from a new table.
func (d *deadNodes) follow(ctx context.Context, now *peers.Table, nodeInfos []plan.NodeInfo) {
	before := d.peers
	d.peers = now
	if before.Pings() == now.Pings() {
		return
	}
	d.outdated = true
	d.config.Metrics.recordPings(before, now)
	dead := now.Dead()
	if slices.Equal(before.FoundDead(), now.FoundDead()) && slices.Equal(before.Dead(), dead) {
		return
	}
	klog.FromContext(ctx).Info("The list of dead nodes has changed", "dead", dead)
	d.byHost = map[string]string{}
	d.changedAt = time.Now()
	for _, node := range dead {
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

// updatePingTargets chooses the nodes to ping, according to the changed plans and the next hops. No event tells of
// new routes to pods, so it also chooses at each resync.
func (d *deadNodes) updatePingTargets(changed changes, all *nodes, nextHops map[string]bool) {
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
	if wanted := d.chooseTargets(all.all); !reflect.DeepEqual(d.watched, wanted) {
		d.watched = wanted
		d.config.Pinger.Watch(wanted)
	}
}

// report makes one event of a Node that dies or returns, however many VIPs have backends there.
func (d *deadNodes) report(changed changes, rows []*row) {
	first := d.peers.ReportsDeadNodes()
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

func (d *deadNodes) answersPings(node string) bool {
	peer := d.peers.Find(node)
	return d.backends.nodes[node] != nil && !peer.Dead() && peer.AtNode != nodeping.Unknown
}

// refuge returns a candidate that has or reaches a backend of a VIP, if this node holds the VIP and reaches no backend
// through the pod network. stranded says that the answer may change without an event.
// last is the previous result. It stays between two keepalives, because the election counts how long a move has waited.
func (d *deadNodes) refuge(r *row, last string) (node string, stranded bool) {
	hosts := r.planned().Hosts
	if !r.held || r.candidacy == nil || slices.ContainsFunc(hosts, func(b plan.HostBackend) bool { return d.byHost[b.Host] == "" }) {
		return "", false
	}
	for _, b := range hosts {
		host := d.peers.Find(b.Host)
		if host.Silent || host.AtPods != nodeping.Dead {
			continue
		}
		if !slices.Contains(r.candidacy.Nodes, b.Host) {
			if other := d.candidateThatReaches(b.Host, r.candidacy.Nodes); other != "" {
				return other, true
			}
			stranded = stranded || time.Since(d.changedAt) < peersAgreeWithin
			continue
		}
		if b.Host == last || host.HeardWithin(election.DefaultTiming().Silence) {
			return b.Host, true
		}
		stranded = stranded || host.Heard
	}
	return "", stranded
}

// peersAgreeWithin is the time after which the heartbeats of the peers also name a node that has died.
const peersAgreeWithin = 1500 * time.Millisecond

// candidateThatReaches returns another candidate that reaches the pods of a node, or "".
func (d *deadNodes) candidateThatReaches(dead string, candidates []string) string {
	if time.Since(d.changedAt) < peersAgreeWithin {
		return ""
	}
	for _, node := range candidates {
		peer := d.peers.Find(node)
		unreached := peer.LiveInfo().PodsUnreached
		reaches := len(unreached) < publishedDeadNodes && !slices.Contains(unreached, dead)
		if reaches && node != d.config.Node && !peer.CannotWrite {
			return node
		}
	}
	return ""
}

// deadBackends returns the VIP's backends on dead nodes, if this node reports the VIP.
func (r *row) deadBackends(firstLiving bool) []model.DeadBackend {
	standsIn := firstLiving && r.routed
	if r.reportsBackends || r.reports || standsIn {
		return r.planned().Dead
	}
	return nil
}
