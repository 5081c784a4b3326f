package netif

import (
	"maps"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// SyncHandoverRoutes records the handovers. It reports one change if they differ from those of the previous call.
func (f *Fake) SyncHandoverRoutes(keeping []model.Keeping) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	successors := map[netip.Addr]int{}
	for _, kept := range keeping {
		if !kept.Ending {
			successors[kept.Via] = kept.Slot
		}
	}
	if !maps.Equal(f.successors, successors) {
		changed = 1
	}
	f.successors = successors
	return changed, nil
}

// Successors returns the slot of each new holder to which replies have a route.
func (f *Fake) Successors() map[netip.Addr]int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.successors
}
