package nftables

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake simulates a Table in memory for tests.
type Fake struct {
	mu          sync.Mutex
	exists      bool
	elements    []setElement
	state       model.NodeState
	synced      bool
	writeCount  int
	err         error
	rejectState func(model.NodeState) error

	hostPorts    []model.Frontend
	flushedFlows model.StaleFlows
	takeovers    map[netip.Addr][]netip.Addr
}

// NewFake returns a host without the table, or with a table of the given state.
func NewFake(state ...model.NodeState) *Fake {
	f := &Fake{takeovers: map[netip.Addr][]netip.Addr{}}
	for _, s := range state {
		f.exists = true
		f.state = s
		f.elements, f.err = elementsOf(s)
	}
	return f
}

// FailWith makes all later writes fail with the error. nil restores normal behaviour.
func (f *Fake) FailWith(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// Refuse sets a function that simulates rejections by the kernel: if it returns an error for a state, Check and all
// writes of that state fail. nil removes the function.
func (f *Fake) Refuse(refuse func(model.NodeState) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rejectState = refuse
}

// Check behaves like Table.Check.
func (f *Fake) Check(_ context.Context, state model.NodeState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.check(state)
}

func (f *Fake) check(state model.NodeState) error {
	if f.err != nil || f.rejectState == nil {
		return f.err
	}
	return f.rejectState(state)
}

// State returns the last written state.
func (f *Fake) State() model.NodeState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// Open returns the open ports.
func (f *Fake) Open() (open []model.Frontend) {
	for _, vip := range f.State().VIPs {
		open = append(open, vip.OpenPorts()...)
	}
	return open
}

// Writes returns the number of transactions since the last call of Writes.
func (f *Fake) Writes() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	writes := f.writeCount
	f.writeCount = 0
	return writes
}

// Vanish deletes the table like another program would.
func (f *Fake) Vanish() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeTable()
}

func (f *Fake) removeTable() {
	f.exists = false
	f.elements = nil
	f.state = model.NodeState{}
}

// Intact behaves like Table.Intact.
func (f *Fake) Intact() (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.exists || !f.synced, nil
}

// Verify behaves like Table.Verify.
func (f *Fake) Verify(_ context.Context, want model.NodeState) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wanted, err := elementsOf(want)
	intact := f.exists && slices.Equal(f.elements, wanted)
	return !f.synced || intact, err
}

// Owned behaves like Table.Owned.
func (f *Fake) Owned(context.Context) ([]netip.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var owned []netip.Addr
	for _, e := range f.elements {
		if e.setName == vips4 || e.setName == vips6 {
			owned = append(owned, e.addr)
		}
	}
	slices.SortFunc(owned, netip.Addr.Compare)
	return owned, nil
}

// Marks behaves like Table.Marks.
func (f *Fake) Marks() (marks []model.Mark, err error) {
	for _, service := range f.State().VIPs.VirtualServices() {
		marks = appendIfNonZero(marks, service.Mark)
	}
	return marks, nil
}

// Sync behaves like Table.Sync.
func (f *Fake) Sync(_ context.Context, want model.NodeState) (changed bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	changed, err = f.write(want)
	f.synced = err == nil
	return changed, err
}

// Apply behaves like Table.Apply.
func (f *Fake) Apply(_ context.Context, _, to model.NodeState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, err := f.write(to)
	return err
}

func (f *Fake) write(want model.NodeState) (changed bool, err error) {
	wanted, err := elementsOf(want)
	if err != nil {
		return false, err
	}
	if f.exists && slices.Equal(f.elements, wanted) && slices.Equal(ruleFilesOf(f.state), ruleFilesOf(want)) {
		return false, nil
	}
	if err := f.check(want); err != nil {
		return false, err
	}
	f.exists = true
	f.elements = wanted
	f.state = want
	f.writeCount++
	return true, nil
}

// RecordTakeovers records the VIPs with the addresses of their last holders.
func (f *Fake) RecordTakeovers(from map[netip.Addr][]netip.Addr) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(f.takeovers, from)
	return nil
}

// Takeovers returns the VIPs of all calls of RecordTakeovers.
func (f *Fake) Takeovers() map[netip.Addr][]netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.takeovers)
}

// FirewallUsesConntrack behaves like Table.FirewallUsesConntrack on a node without a firewall.
func (f *Fake) FirewallUsesConntrack() (bool, error) { return false, nil }

// NATedFrontends behaves like Table.NATedFrontends on a node without connections.
func (f *Fake) NATedFrontends(model.Shared) (map[netip.AddrPort]bool, error) { return nil, nil }

// SetHostPorts sets the simulated host ports that HostPorts finds.
func (f *Fake) SetHostPorts(ports ...model.Frontend) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hostPorts = ports
}

// HostPorts behaves like Table.HostPorts, except that it does not return the results of earlier probes.
func (f *Fake) HostPorts(probes []model.Frontend) ([]model.Frontend, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var found []model.Frontend
	for _, port := range f.hostPorts {
		if slices.ContainsFunc(probes, func(p model.Frontend) bool { return p.Port == port.Port && p.Proto == port.Proto }) {
			found = append(found, port)
		}
	}
	return found, nil
}

// EgressPods behaves like Table.EgressPods.
func (f *Fake) EgressPods() ([]netip.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return egressPodsOf(f.elements), nil
}

// Flush deletes nothing. It records which flows it was asked to delete, and the method Flushed returns them.
func (f *Fake) Flush(stale model.StaleFlows) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := &f.flushedFlows
	all.Bound = append(all.Bound, stale.Bound...)
	all.Switched = append(all.Switched, stale.Switched...)
	all.Dead = append(all.Dead, stale.Dead...)
	all.Draining = append(all.Draining, stale.Draining...)
	all.Endpoints = append(all.Endpoints, stale.Endpoints...)
	all.Pods = append(all.Pods, stale.Pods...)
	all.Loop = all.Loop || stale.Loop
	return f.err
}

// Flushed returns the flows of all calls of Flush.
func (f *Fake) Flushed() model.StaleFlows {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.flushedFlows
}

// Delete behaves like Table.Delete.
func (f *Fake) Delete(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	if f.exists {
		f.writeCount++
	}
	f.removeTable()
	f.synced = false
	return nil
}
