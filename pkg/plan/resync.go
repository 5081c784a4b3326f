package plan

import (
	"hash/crc32"
	"reflect"
)

// ResyncsPerCycle is the number of calls of Planner.Resync after which everything has been computed from scratch once.
const ResyncsPerCycle = 10

// resyncState tracks the work that Planner.Resync has requested.
type resyncState struct {
	calls int
	// share selects the VIPs of the current resync. It advances only after Node has planned them.
	share                   uint32
	plansDue, candidatesDue bool
}

// Resync makes the next call of Node plan a share of the VIPs from scratch. Once per cycle, it does the same for all
// candidates, which most VIPs share. This is a safety net: if the Planner overlooks an input, the stale result lasts
// for one cycle at most. Results whose content is the same keep their pointers.
func (p *Planner) Resync() {
	p.resync.plansDue = true
	p.resync.calls++
	p.resync.candidatesDue = p.resync.candidatesDue || p.resync.calls%ResyncsPerCycle == 0
}

// includes reports whether a VIP must be planned from scratch. The share of a VIP depends only on its name, so that no
// VIP is skipped when others come and go.
func (r *resyncState) includes(vip string) bool {
	return r.plansDue && crc32.ChecksumIEEE([]byte(vip))%ResyncsPerCycle == r.share
}

// finishResync computes the state that all VIPs share from scratch, and selects the next share of the VIPs.
func (p *Planner) finishResync(s *indexedSnapshot) {
	p.resync.plansDue, p.resync.share = false, (p.resync.share+1)%ResyncsPerCycle
	state := &p.lastResult.State
	shared := s.mergeNodeWideState(p.lastResult.VIPPlans)
	shared.Multipath = len(state.Routed) > 0
	if !reflect.DeepEqual(state.Shared, shared) {
		state.Shared = shared
	}
}
