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

// For a frontend of model.VIP.DSRFrontends conntrack only costs time and room. The frontend skips conntrack as soon
// as Untrack has seen that nobody needs it:
//   - Connections from a time when IPVS masqueraded them go on, and need conntrack until they end.
//   - A firewall may have rules for new connections.
//
// A frontend has conntrack again before IPVS gets a backend that needs it.

// untracking has the one-way frontends of the VIPs that this node holds or announces.
type untracking struct {
	mu      sync.Mutex
	permits map[model.Frontend]*permit
}

// permit lasts while its frontend is one-way without interruption.
type permit struct {
	vip     *model.VIP // as the last Apply wanted it
	granted bool
}

// skipConntrack adds to the wanted state which frontends skip conntrack.
func (s *step) skipConntrack() {
	u := &s.untracking
	u.mu.Lock()
	defer u.mu.Unlock()
	permits := map[model.Frontend]*permit{}
	for _, vip := range s.want.VIPs {
		if len(vip.DSRFrontends) == 0 || !s.holding[vip.Addr] {
			continue
		}
		for _, f := range vip.DSRFrontends {
			p := cmp.Or(u.permits[f], &permit{})
			permits[f], p.vip = p, vip
			if p.granted {
				s.want.Untracked = append(s.want.Untracked, f)
			}
		}
	}
	u.permits = permits
}

// Untrack decides which frontends skip conntrack from the next Apply on. After an error none does. Untrack may
// read the whole conntrack table, and may run at the same time as Apply.
func (d *Datapath) Untrack() error {
	u := &d.untracking
	u.mu.Lock()
	permits := u.permits
	pending := slices.ContainsFunc(slices.Collect(maps.Values(permits)), func(p *permit) bool { return !p.granted })
	u.mu.Unlock()
	if len(permits) == 0 {
		return nil
	}
	watched, err := d.kernel.Table.FirewallUsesConntrack()
	var applied model.VIPs // IPVS may lag behind the wanted state
	var translated map[netip.AddrPort]bool
	if expected := d.expectation(); pending && expected != nil && !watched && err == nil {
		applied = expected.table.VIPs
		translated, err = d.kernel.Table.NATedFrontends(expected.table.Shared)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for f, p := range permits {
		p.granted = !watched && err == nil &&
			(p.granted || applied.Find(f.Addr) == p.vip && !translated[netip.AddrPortFrom(f.Addr, f.Port)])
	}
	if err != nil {
		return fmt.Errorf("find out who needs conntrack: %w", err)
	}
	return nil
}
