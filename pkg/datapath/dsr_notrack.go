package datapath

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// The holder sees only one direction of a DSR connection, so for a frontend of model.VIP.DSRFrontends conntrack
// only costs time and memory. The frontend skips conntrack (notrack) as soon as UpdateNotrack has seen that neither of
// these needs it:
//   - Connections from a time when IPVS masqueraded them go on, and need conntrack until they end.
//   - A firewall may have rules for new connections.
//
// A frontend has conntrack again before IPVS gets a backend that needs it.

// notrackState has the DSR frontends of the VIPs that this node holds or announces.
type notrackState struct {
	mu        sync.Mutex
	decisions map[model.Frontend]*notrackDecision
}

// notrackDecision says whether a frontend may skip conntrack. It lasts while the frontend uses DSR without
// interruption.
type notrackDecision struct {
	vip     *model.VIP // as the last Apply wanted it
	allowed bool
}

// addNotrackFrontends adds to the wanted state which frontends skip conntrack.
func (s *step) addNotrackFrontends() {
	state := &s.notrack
	state.mu.Lock()
	defer state.mu.Unlock()
	decisions := map[model.Frontend]*notrackDecision{}
	for _, vip := range s.want.VIPs {
		if len(vip.DSRFrontends) == 0 || !s.holding[vip.Addr] {
			continue
		}
		for _, f := range vip.DSRFrontends {
			decision := cmp.Or(state.decisions[f], &notrackDecision{})
			decisions[f] = decision
			decision.vip = vip
			if decision.allowed {
				s.want.Untracked = append(s.want.Untracked, f)
			}
		}
	}
	state.decisions = decisions
}

// UpdateNotrack decides which frontends skip conntrack from the next Apply on. After an error none does. UpdateNotrack may
// read the whole conntrack table, and may run at the same time as Apply.
func (d *Datapath) UpdateNotrack() error {
	state := &d.notrack
	state.mu.Lock()
	decisions := state.decisions
	pending := slices.ContainsFunc(slices.Collect(maps.Values(decisions)), func(decision *notrackDecision) bool { return !decision.allowed })
	state.mu.Unlock()
	if len(decisions) == 0 {
		return nil
	}
	firewallNeedsIt, err := d.kernel.Table.FirewallUsesConntrack()
	var applied model.VIPs // IPVS may lag behind the wanted state
	var nated map[netip.AddrPort]bool
	if expected := d.expectation(); pending && expected != nil && !firewallNeedsIt && err == nil {
		applied = expected.table.VIPs
		nated, err = d.kernel.Table.NATedFrontends(expected.table.Shared)
	}
	state.mu.Lock()
	defer state.mu.Unlock()
	for f, decision := range decisions {
		decision.allowed = !firewallNeedsIt && err == nil &&
			(decision.allowed || applied.Find(f.Addr) == decision.vip && !nated[netip.AddrPortFrom(f.Addr, f.Port)])
	}
	if err != nil {
		return fmt.Errorf("find out who needs conntrack: %w", err)
	}
	return nil
}
