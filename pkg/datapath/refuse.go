package datapath

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// The kernel may refuse the state of one VIP, for example an IPVS scheduler without its module, or
// an element that nftables does not accept. The datapath then excludes only the refused VIP, and
// the changes of other VIPs go on in the same Apply. After a refusal by IPVS, the VIP keeps the
// IPVS services in the kernel, and only their ports are open. After a refusal by nftables, the VIP
// is closed and not announced. The datapath tries the VIP again when the wanted state changes, or
// after a wait. The wait doubles each time.

// firstWait and longestWait limit the wait. An attempt costs a few netlink messages, and perhaps
// a search for a kernel module.
const (
	firstWait   = time.Second
	longestWait = 5 * time.Minute
)

// refusal records that the kernel refused the state of one VIP.
type refusal struct {
	wanted *model.VIP
	kept   *model.VIP // what the kernel has instead
	closed bool       // the VIP has no open port, and this node does not announce it
	err    error
	wait   time.Duration
	due    time.Time
}

// retryRefusedVIPs deletes the refusal of a VIP after the wait, or when the wanted state has changed.
func (s *step) retryRefusedVIPs() {
	for vip, r := range s.refused {
		if !reflect.DeepEqual(r.wanted, s.want.VIPs.Find(vip)) {
			delete(s.refused, vip)
		} else if !time.Now().Before(r.due) {
			delete(s.refused, vip)
			s.lastWait[vip] = r.wait
		}
	}
}

// excludeRefusedVIPs replaces the wanted states of the refused VIPs by what the kernel has.
func (s *step) excludeRefusedVIPs(state model.NodeState) (_ model.NodeState, again time.Time) {
	if len(s.refused) == 0 {
		return state, again
	}
	var kept model.VIPs
	for vip, r := range s.refused {
		kept = append(kept, r.kept)
		s.outcome.Failed[vip] = r.err
		again = earlier(again, r.due)
	}
	state.VIPs = state.VIPs.With(kept...)
	state.Bindings = slices.DeleteFunc(slices.Clone(state.Bindings), func(b model.Binding) bool {
		return s.refused[b.Addr] != nil && s.refused[b.Addr].closed
	})
	return state, again
}

func (s *step) recordRefusal(vip netip.Addr, r refusal) {
	r.wanted = s.requested.VIPs.Find(vip)
	r.wait = min(max(firstWait, 2*s.lastWait[vip]), longestWait)
	r.due = time.Now().Add(r.wait)
	s.refused[vip] = &r
	err := fmt.Errorf("the kernel refuses VIP %s, next attempt in %v: %w", vip, r.wait, r.err)
	s.vipErrs = append(s.vipErrs, err)
	s.refusals++
}

// recordIPVSRefusal records a refusal by IPVS, with the VIP's current services in the kernel. The
// whole Apply fails if the VIP is no longer wanted or the services cannot be read.
func (s *step) recordIPVSRefusal(vip netip.Addr, changes []ipvs.Change, err error) {
	s.outcome.Failed[vip] = err
	want := s.want.VIPs.Find(vip)
	if want == nil {
		s.errs = append(s.errs, err)
		return
	}
	var frontends []model.Frontend
	for _, change := range changes {
		frontends = append(frontends, change.Frontend)
	}
	for _, service := range want.VirtualServices {
		frontends = append(frontends, service.Frontend)
	}
	slices.SortFunc(frontends, model.Frontend.Compare)
	var kept []model.VirtualService
	for _, frontend := range slices.Compact(frontends) {
		service, found, readErr := s.kernel.IPVS.VirtualService(frontend)
		if readErr != nil {
			s.errs = append(s.errs, err, readErr)
			return
		}
		if found {
			kept = append(kept, service)
		}
	}
	s.recordRefusal(vip, refusal{kept: want.WithVirtualServices(kept), err: err})
}

// findVIPsRefusedByNFTables runs after a failed write of the nftables table. It records the VIPs whose set
// elements the kernel refuses, and reports whether there are any. The search does not change the table, so the
// other VIPs keep working.
func (s *step) findVIPsRefusedByNFTables(ctx context.Context) bool {
	var changed model.VIPs
	for _, vip := range s.want.VIPs {
		if s.applied == nil || s.cache[LayerNFTables] != cacheValid || s.applied.VIPs.Find(vip.Addr) != vip {
			changed = append(changed, vip)
		}
	}
	if len(changed) == 0 || s.kernel.Table.Check(ctx, model.NodeState{}) != nil {
		return false // the failure does not depend on a VIP
	}
	known := len(s.refused)
	if err := s.bisectRefusedVIPs(ctx, changed); err != nil || len(s.refused) == known {
		return false
	}
	s.cache[LayerIPVS] = cacheStale // the refused VIPs may already have IPVS services
	return true
}

// bisectRefusedVIPs halves a list of VIPs until it has found the VIPs that nftables refuses.
func (s *step) bisectRefusedVIPs(ctx context.Context, vips model.VIPs) error {
	err := s.kernel.Table.Check(ctx, model.NodeState{VIPs: vips})
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
		return err // nftables is slow, which says nothing about a VIP
	case len(vips) == 1:
		s.recordRefusal(vips[0].Addr, refusal{kept: &model.VIP{Addr: vips[0].Addr}, closed: true, err: err})
		return nil
	}
	half := len(vips) / 2
	return errors.Join(s.bisectRefusedVIPs(ctx, vips[:half]), s.bisectRefusedVIPs(ctx, vips[half:]))
}
