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
	// rosterCheckInterval is how often a speaker checks whether it is the roster's writer, and whether the nodes on the roster
	// have joined. minRosterInterval is the minimum time between two updates of the roster, because each is sent to all nodes.
	rosterCheckInterval, minRosterInterval = time.Second, 100 * time.Millisecond
	// The time between two updates grows by rosterWorkFactor times the duration of the last one, up to rosterCheckInterval.
	// That limits the CPU usage in a large cluster.
	rosterWorkFactor = 20
	// joinTimeout is how long a node on the roster may go without a heartbeat. After that, another node replaces it for
	// joinBackoff. With a shorter timeout, slow nodes would be replaced needlessly. With a longer one, VIPs would wait longer
	// for a node that is dead.
	joinTimeout, joinBackoff = 10 * time.Second, 5 * time.Minute
)

// RosterConfig lets a speaker choose the nodes that take part in the election.
type RosterConfig struct {
	// Size is the number of nodes on the roster for each pool.
	Size int
	// Set passes the desired roster to the election: see election.Elector.SetRoster.
	Set func(leads bool, wanted *election.Roster, from election.Status)
}

// NewRosterConfig returns the RosterConfig of an elector, or nil if size is 0.
func NewRosterConfig(elector *election.Elector, size int) *RosterConfig {
	if size == 0 {
		return nil
	}
	return &RosterConfig{size, elector.SetRoster}
}

// rosterWriter computes the roster if this speaker is the one responsible for it: see peers.Table.WritesRoster. It has its own
// goroutine, because it reads all nodes, which must not delay a takeover.
type rosterWriter struct {
	config Config
	wakeUp chan struct{}
	inputs atomic.Pointer[rosterInputs]

	// Only the goroutine of run uses the following fields.
	noHeartbeatSince map[string]time.Time // by node on the roster
	lastKey          rosterKey
}

// rosterInputs has the results of a reconcile from which the roster is computed.
type rosterInputs struct {
	nodes []plan.NodeInfo
	rows  []*vipRow
}

// rosterKey identifies the inputs of a roster. The roster is computed again only if the key has changed.
type rosterKey struct {
	inputs      *rosterInputs
	roster      *election.Roster
	absentCount int
}

func newRosterWriter(config Config) *rosterWriter {
	return &rosterWriter{config: config, wakeUp: make(chan struct{}, 1), noHeartbeatSince: map[string]time.Time{}}
}

// setInputs passes the results of a reconcile. It disables the writer while the speaker is resting or not synced, and in a
// cluster that is too small to need a roster.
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
	// Every speaker tracks this, because it may become the roster's writer at any time.
	absent := r.nodesThatFailedToJoin(status, now)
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

// nodesThatFailedToJoin returns the nodes that were put on the roster, but sent no heartbeat within joinTimeout. This is how
// the death of a resting node is detected, because resting speakers send no heartbeats.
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

// wasOnRoster reports whether a node is on the current roster. Without a roster, that is true for every node that is not
// resting.
func wasOnRoster(node *plan.NodeInfo, roster *election.Roster) bool {
	if roster == nil {
		return !node.Resting
	}
	return roster.Includes(node.Name)
}

// buildRoster returns the desired roster, or nil if all speakers should take part in the election.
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
		// Read the VIP from the cache, because the row may have an outdated status.
		if vip := r.config.Cluster.VIP(row.vip.Name); vip != nil && !row.addressProblem.Found() {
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
