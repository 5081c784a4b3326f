package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/peers"
)

const (
	// rosterCheckInterval is how often a speaker checks whether it leads, and whether the nodes on the roster have joined.
	// minRosterInterval is the shortest time between two rosters, because each goes to all nodes.
	rosterCheckInterval, minRosterInterval = time.Second, 100 * time.Millisecond
	// The pause grows by rosterWorkFactor times the work for a roster, up to rosterCheckInterval.
	rosterWorkFactor = 20
	// joinTimeout is how long a node on the roster may send no heartbeat. After that another node replaces it for
	// joinBackoff.
	joinTimeout, joinBackoff = 10 * time.Second, 5 * time.Minute
)

// RosterConfig lets a speaker choose the nodes that take part in the election.
type RosterConfig struct {
	// Size is the number of nodes for a pool.
	Size int
	// Set is election.Elector.SetRoster.
	Set func(leads bool, wanted *election.Roster, from election.Status)
}

// NewRosterConfig returns the RosterConfig of an elector, or nil if size is 0.
func NewRosterConfig(elector *election.Elector, size int) *RosterConfig {
	if size == 0 {
		return nil
	}
	return &RosterConfig{size, elector.SetRoster}
}

// rosterWriter makes the roster, if this speaker is the first by name of those that take part. It has a goroutine of its
// own, because it reads all nodes, and no takeover may wait for that.
type rosterWriter struct {
	config Config
	wakeUp chan struct{}
	inputs atomic.Pointer[rosterInputs]

	// Only run uses the rest.
	noHeartbeatSince map[string]time.Time // since when each node on the roster is unheard
	lastKey          rosterKey
}

// rosterInputs is the outcome of a reconcile.
type rosterInputs struct {
	nodes []plan.NodeInfo
	rows  []*vipRow
}

// rosterKey changes whenever the roster may have changed.
type rosterKey struct {
	inputs      *rosterInputs
	roster      *election.Roster
	absentCount int
}

func newRosterWriter(config Config) *rosterWriter {
	return &rosterWriter{config: config, wakeUp: make(chan struct{}, 1), noHeartbeatSince: map[string]time.Time{}}
}

// setInputs passes the outcome of a reconcile. A speaker that rests, or is in a small cluster, has nothing to do.
func (r *rosterWriter) setInputs(nodes []plan.NodeInfo, rows []*vipRow, status election.Status, synced bool) {
	small := len(nodes) <= plan.MinRosterSize && status.Roster == nil
	if status.Resting || !synced || small {
		r.inputs.Store(nil)
		return
	}
	r.inputs.Store(&rosterInputs{nodes, rows})
	wake(r.wakeUp)
}

func (r *rosterWriter) run(ctx context.Context) {
	for ctx.Err() == nil {
		var tick <-chan time.Time
		started := time.Now()
		if inputs := r.inputs.Load(); inputs != nil {
			r.updateRoster(ctx, inputs, started)
			tick = time.After(rosterCheckInterval)
		}
		select {
		case <-ctx.Done():
		case <-time.After(min(minRosterInterval+rosterWorkFactor*time.Since(started), rosterCheckInterval)):
		}
		select {
		case <-ctx.Done():
		case <-r.wakeUp:
		case <-tick:
		}
	}
}

func (r *rosterWriter) updateRoster(ctx context.Context, inputs *rosterInputs, now time.Time) {
	status := r.config.Elector.Status()
	absent := r.nodesThatFailedToJoin(status, now) // the next leader needs to know
	speakers := peers.Build(peers.Input{Self: r.config.Node, Nodes: r.config.Cluster.Nodes(), Status: status}, nil)
	if !speakers.WritesRoster() {
		r.lastKey = rosterKey{}
		r.config.Roster.Set(false, nil, status)
		return
	}
	if key := (rosterKey{inputs, status.Roster, len(absent)}); key != r.lastKey {
		if len(absent) > r.lastKey.absentCount {
			klog.FromContext(ctx).Info("Some standby speakers did not respond to the request to become active, "+
				"so other speakers are activated instead", "nodes",
				slices.Sorted(maps.Keys(absent)))
		}
		r.lastKey = key
		r.config.Roster.Set(true, r.buildRoster(inputs, status, absent), status)
	}
}

// nodesThatFailedToJoin returns the nodes that are on the roster and did not join. That is how the death of a resting node
// shows, because it sends no heartbeats.
func (r *rosterWriter) nodesThatFailedToJoin(status election.Status, now time.Time) map[string]bool {
	if status.Roster != nil {
		for node, member := range status.Roster.Members {
			if _, missed := r.noHeartbeatSince[node]; member.OnRoster && !missed {
				r.noHeartbeatSince[node] = now
			} else if member.Absent && !missed {
				r.noHeartbeatSince[node] = now.Add(-joinTimeout)
			}
		}
	}
	absent := map[string]bool{}
	for node, since := range r.noHeartbeatSince {
		switch missed := now.Sub(since); {
		case node == r.config.Node || status.Peers.Find(node).HeardWithin(peers.RenewsWithin):
			delete(r.noHeartbeatSince, node)
		case missed >= joinTimeout+joinBackoff:
			if status.Roster == nil || !status.Roster.Members[node].Absent || status.Roster.Includes(node) {
				delete(r.noHeartbeatSince, node)
			}
		case missed >= joinTimeout:
			absent[node] = true
		case !status.Roster.Includes(node):
			delete(r.noHeartbeatSince, node)
		}
	}
	return absent
}

// wasOnRoster reports whether a node has had its place in the election so far.
func wasOnRoster(node *plan.NodeInfo, roster *election.Roster) bool {
	if roster == nil {
		return !node.Resting
	}
	return roster.Includes(node.Name)
}

// buildRoster returns the roster, or nil if all speakers shall take part.
func (r *rosterWriter) buildRoster(inputs *rosterInputs, status election.Status, absent map[string]bool) *election.Roster {
	roster := &election.Roster{Members: map[string]election.Member{}}
	choice := plan.RosterInput{
		VIPs: make([]*v1alpha1.VIP, 0, len(inputs.rows)), Slices: r.config.Cluster.EndpointSlices,
		Size: r.config.Roster.Size, Previous: make(map[string]bool, len(inputs.nodes)), Nodes: make([]plan.NodeInfo, 0, len(inputs.nodes)),
	}
	for _, nodeInfo := range inputs.nodes {
		if nodeInfo.Interfaces != nil && !absent[nodeInfo.Name] {
			choice.Nodes = append(choice.Nodes, nodeInfo)
			choice.Previous[nodeInfo.Name] = wasOnRoster(&nodeInfo, status.Roster)
		}
	}
	for _, row := range inputs.rows {
		if row.addressProblem.Found() || (!row.isProgrammable() && row.addressConflict.Found()) {
			roster.Withheld = append(roster.Withheld, row.vip.Name)
		}
		if vip := r.config.Cluster.VIP(row.vip.Name); vip != nil && !row.addressProblem.Found() { // with its latest status
			choice.VIPs = append(choice.VIPs, vip)
		}
	}
	chosen := choice.Choose()
	if len(chosen) == len(choice.Nodes) {
		return nil
	}
	for i := range inputs.nodes {
		nodeInfo := &inputs.nodes[i]
		if speaker := status.Peers.Find(nodeInfo.Name); speaker.Alive || chosen[nodeInfo.Name] || absent[nodeInfo.Name] {
			roster.Members[nodeInfo.Name] = election.Member{
				OnRoster: chosen[nodeInfo.Name], Absent: absent[nodeInfo.Name],
				Lives: speaker.Alive, ProbesTunnels: speaker.LiveInfo().ProbesTunnels,
				Addresses: slices.DeleteFunc([]netip.Addr{nodeInfo.Address(true), nodeInfo.Address(false)},
					func(addr netip.Addr) bool { return !addr.IsValid() || slices.Contains(nodeInfo.Addresses, addr) }),
			}
		}
	}
	return roster
}
