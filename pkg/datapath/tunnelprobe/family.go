package tunnelprobe

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// batch is the number of frontends in a trial. Their request fits into a packet.
	batch = 8
	// mostClosed is the number of failing frontends that a heartbeat lists. With more, the family is closed.
	mostClosed = 128
	// mtuLasts is how long a small MTU counts. Another partner may not know of it. The kernel remembers
	// the MTU of a path as long.
	mtuLasts = 10 * time.Minute
)

// family is what the trials of one address family have shown.
type family struct {
	end    netip.Addr
	due    time.Time
	served bool // the node had backends at the last trial
	tried  bool

	trials  int                    // so far
	triedIn map[model.Frontend]int // the last trial of each frontend
	// anchor is in every trial. It passed last, or it showed the failure of the family.
	anchor model.Frontend
	// suspect is the partner of a failure that may be the partner's. Only this node can disprove it.
	suspect string

	closed  string                     // why no frontend works
	failing map[model.Frontend]failure // of single frontends

	mtu   int // 0: unknown
	mtuAt time.Time

	// The trials in a row whose partners were silent.
	silent      int
	silentSince time.Time
}

// choose returns the frontends of the next trial: the anchor, and those that have waited longest.
func (f *family) choose(targets []target) []target {
	f.trials++
	triedIn := make(map[model.Frontend]int, len(targets))
	for _, t := range targets {
		triedIn[t.Frontend] = f.triedIn[t.Frontend]
	}
	if _, exists := triedIn[f.anchor]; exists {
		triedIn[f.anchor] = -1
	}
	maps.DeleteFunc(f.failing, func(frontend model.Frontend, _ failure) bool {
		_, exists := triedIn[frontend]
		return !exists
	})
	slices.SortStableFunc(targets, func(a, b target) int { return cmp.Compare(triedIn[a.Frontend], triedIn[b.Frontend]) })
	targets = targets[:min(len(targets), batch)]
	for _, t := range targets {
		triedIn[t.Frontend] = f.trials
	}
	f.triedIn = triedIn
	return targets
}

// partner returns the node for the next trial, or "". Nodes that send packets here take turns. If there
// are none, any node may be the next holder.
func (f *family) partner(w *work, targets []target, self string) string {
	able := slices.DeleteFunc(w.cluster.Partners(), func(node string) bool {
		return !first(w.cluster.Addresses(node), f.end.Is6()).IsValid()
	})
	entries := map[string]bool{}
	for _, t := range targets {
		for _, node := range w.cluster.Entries(t.Addr) {
			entries[node] = true
		}
	}
	if isEntry := func(node string) bool { return entries[node] }; slices.ContainsFunc(able, isEntry) {
		able = slices.DeleteFunc(able, func(node string) bool { return !isEntry(node) })
	}
	switch {
	case len(able) == 0:
		return ""
	case slices.Contains(able, f.suspect) && f.silent == 0:
		return f.suspect
	}
	after, _ := slices.BinarySearch(able, self) // so the nodes do not all begin with the same partner
	return able[(after+f.trials)%len(able)]
}

// record notes the result of a trial.
func (f *family) record(w *work, partner string, probes []*probe) {
	f.tried, f.closed, f.suspect, f.anchor = true, "", "", model.Frontend{}
	if f.failing == nil {
		f.failing = map[model.Frontend]failure{}
	}
	for _, p := range probes {
		why, failed := p.failure(partner)
		// Only the node that dropped the ACK can disprove that, for as long as clients enter there. Partners go on
		// taking turns, because each sees only the ACKs for its own VIPs.
		last := f.failing[p.Frontend]
		if !failed && last.step == model.StepClientACK && last.partner != partner &&
			slices.Contains(w.cluster.Entries(p.Addr), last.partner) {
			continue
		}
		if !failed {
			delete(f.failing, p.Frontend)
			f.anchor = cmp.Or(f.anchor, p.Frontend)
			continue
		}
		if why.partner != "" && why.step != model.StepClientACK {
			f.suspect = partner
		}
		if why.concernsAll() {
			f.closed, f.anchor = why.explain(f.end.Is6()), p.Frontend
			return
		}
		f.failing[p.Frontend] = why
	}
	if !f.anchor.Addr.IsValid() || len(f.failing) > mostClosed {
		example := slices.MinFunc(slices.Collect(maps.Keys(f.failing)), model.Frontend.Compare)
		f.closed = f.failing[example].explain(f.end.Is6())
	}
}

// limit notes the MTU of a way to this node. 0 means that there is no way.
func (f *family) limit(mtu int) {
	mtu = min(mtu, model.EthernetMTU)
	if mtu > 0 &&
		(mtu <= cmp.Or(f.mtu, model.EthernetMTU) || time.Since(f.mtuAt) > mtuLasts) {
		f.mtu, f.mtuAt = mtu, time.Now()
	}
}

// closures returns the failures for the heartbeat. Frontends with the same failure share an entry.
func (f *family) closures() (out model.TunnelFailures) {
	if f.closed != "" {
		return model.TunnelFailures{{IPv6: f.end.Is6(), Why: f.closed}}
	}
	index := map[failure]int{}
	for _, frontend := range slices.SortedFunc(maps.Keys(f.failing), model.Frontend.Compare) {
		why := f.failing[frontend]
		if _, known := index[why]; !known {
			index[why] = len(out)
			out = append(out, model.TunnelFailure{IPv6: f.end.Is6(), Why: why.explain(f.end.Is6())})
		}
		out[index[why]].Frontends = append(out[index[why]].Frontends, frontend.Name())
	}
	return out
}
