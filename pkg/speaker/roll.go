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
)

const (
	// rollEvery is how often a speaker looks whether it leads, and whether the called nodes have come.
	// rollPause is the shortest time between two rosters. Each goes to all nodes.
	rollEvery, rollPause = time.Second, 100 * time.Millisecond
	// heardWithin is longer than the time between two renewals of an idle speaker. A leader must have been
	// heard within leadsWithin. Without signs of life several speakers lead at times, and agree.
	heardWithin, leadsWithin = 12 * time.Second, 3 * time.Second
	// comeWithin is how long a called node may be unheard. Then another one is called for absentFor.
	comeWithin, absentFor = 10 * time.Second, 5 * time.Minute
)

// RosterConfig lets a speaker choose the nodes that take part in the election.
type RosterConfig struct {
	// Size is the number of nodes for a pool.
	Size int
	// Set is election.Elector.SetRoster.
	Set func(leads bool, wanted *election.Roster, from election.Status)
}

// NewRosterConfig returns the Roll of an elector, or nil if size is 0.
func NewRosterConfig(elector *election.Elector, size int) *RosterConfig {
	if size == 0 {
		return nil
	}
	return &RosterConfig{size, elector.SetRoster}
}

// roll makes the roster, if this speaker is the first by name of those that take part. It has a goroutine of its
// own, because it looks at all nodes, and no takeover may wait for that.
type roll struct {
	config Config
	wakeUp chan struct{}
	facts  atomic.Pointer[rollFacts]

	// Only run uses the rest.
	missing map[string]time.Time // since when each called node is unheard
	last    rollInput
}

// rollFacts is the outcome of a reconcile.
type rollFacts struct {
	machines []plan.NodeInfo
	rows     []*row
}

// rollInput tells whether the roster may have changed.
type rollInput struct {
	facts  *rollFacts
	roster *election.Roster
	absent int
}

func newRoll(config Config) *roll {
	return &roll{config: config, wakeUp: make(chan struct{}, 1), missing: map[string]time.Time{}}
}

// offer passes the outcome of a reconcile. A speaker that rests, or is in a small cluster, has nothing to do.
func (r *roll) offer(machines []plan.NodeInfo, rows []*row, status election.Status) {
	if status.Resting || !status.Settled || len(machines) <= plan.MinRosterSize && status.Roster == nil {
		r.facts.Store(nil)
		return
	}
	r.facts.Store(&rollFacts{machines, rows})
	wake(r.wakeUp)
}

func (r *roll) run(ctx context.Context) {
	for ctx.Err() == nil {
		var tick <-chan time.Time
		if facts := r.facts.Load(); facts != nil {
			r.look(ctx, facts, time.Now())
			tick = time.After(rollEvery)
		}
		select {
		case <-ctx.Done():
		case <-time.After(rollPause):
		}
		select {
		case <-ctx.Done():
		case <-r.wakeUp:
		case <-tick:
		}
	}
}

func (r *roll) look(ctx context.Context, facts *rollFacts, now time.Time) {
	status := r.config.Elector.Status()
	absent := r.absent(status, now) // the next leader needs to know
	if !r.leads(status) {
		r.last = rollInput{}
		r.config.Roster.Set(false, nil, status)
		return
	}
	if input := (rollInput{facts, status.Roster, len(absent)}); input != r.last {
		if len(absent) > r.last.absent {
			klog.FromContext(ctx).Info("Called nodes do not take part, calling others", "nodes", slices.Sorted(maps.Keys(absent)))
		}
		r.last = input
		r.config.Roster.Set(true, r.draft(facts, status, absent), status)
	}
}

func (r *roll) heard(status election.Status, node string, within time.Duration) bool {
	silent, known := status.SilentFor[node]
	return node == r.config.Node || known && silent < within
}

// leads reports whether this speaker is the first. Spare speakers come last, because they may rest soon.
func (r *roll) leads(status election.Status) bool {
	self := status.Speakers[r.config.Node]
	for node, info := range status.Speakers {
		before := self.Spare && !info.Spare || self.Spare == info.Spare && node < r.config.Node
		if before && info.FollowsRoster && r.heard(status, node, leadsWithin) {
			return false
		}
	}
	return status.Settled && !status.Resting
}

// absent returns the nodes that were called and did not come. A resting node gives no sign when it dies.
func (r *roll) absent(status election.Status, now time.Time) map[string]bool {
	if status.Roster != nil {
		for node, member := range status.Roster.Members {
			if _, missed := r.missing[node]; member.Called && !missed {
				r.missing[node] = now
			} else if member.Absent && !missed {
				r.missing[node] = now.Add(-comeWithin)
			}
		}
	}
	absent := map[string]bool{}
	for node, since := range r.missing {
		switch missed := now.Sub(since); {
		case r.heard(status, node, heardWithin):
			delete(r.missing, node)
		case missed >= comeWithin+absentFor:
			if status.Roster == nil || !status.Roster.Members[node].Absent || status.Roster.Includes(node) {
				delete(r.missing, node)
			}
		case missed >= comeWithin:
			absent[node] = true
		case !status.Roster.Includes(node):
			delete(r.missing, node)
		}
	}
	return absent
}

// draft returns the roster, or nil if all speakers shall take part.
func (r *roll) draft(facts *rollFacts, status election.Status, absent map[string]bool) *election.Roster {
	roster := &election.Roster{Members: map[string]election.Member{}}
	call := plan.RosterInput{
		VIPs: make([]*v1alpha1.VIP, 0, len(facts.rows)), Slices: r.config.Cluster.EndpointSlices,
		Size: r.config.Roster.Size, Before: map[string]bool{},
	}
	for _, machine := range facts.machines {
		if machine.Interfaces != nil && !absent[machine.Name] {
			call.Nodes = append(call.Nodes, machine)
			call.Before[machine.Name] = !machine.Resting && status.Roster == nil || status.Roster != nil && status.Roster.Includes(machine.Name)
		}
	}
	for _, row := range facts.rows {
		if row.refusal.Found() || !row.admitted() && row.conflict.Found() {
			roster.Withheld = append(roster.Withheld, row.vip.Name)
		}
		if vip := r.config.Cluster.VIP(row.vip.Name); vip != nil && !row.refusal.Found() { // with its latest status
			call.VIPs = append(call.VIPs, vip)
		}
	}
	called := call.Choose()
	if len(called) == len(call.Nodes) {
		return nil
	}
	for i := range facts.machines {
		machine := &facts.machines[i]
		if info, lives := status.Speakers[machine.Name]; lives || called[machine.Name] || absent[machine.Name] {
			roster.Members[machine.Name] = election.Member{
				Called: called[machine.Name], Absent: absent[machine.Name], Lives: lives, ProbesTunnels: info.ProbesTunnels,
				Addresses: slices.DeleteFunc([]netip.Addr{machine.Address(true), machine.Address(false)},
					func(addr netip.Addr) bool { return !addr.IsValid() || slices.Contains(machine.Addresses, addr) }),
			}
		}
	}
	return roster
}
