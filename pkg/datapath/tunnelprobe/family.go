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
	// frontendsPerRound is the number of frontends in a round. Their request fits into a packet.
	frontendsPerRound = 8
	// maxFailingFrontends is the number of failing frontends that a heartbeat lists. With more, the whole family
	// counts as failed.
	maxFailingFrontends = 128
	// mtuLifetime is how long a small MTU counts. Another partner may not know of it. The kernel remembers
	// the MTU of a path as long.
	mtuLifetime = 10 * time.Minute
)

// familyState is what the rounds of one address family have shown.
type familyState struct {
	endpoint    netip.Addr
	due         time.Time
	hadBackends bool // the node had backends at the last round
	probed      bool

	rounds    int                    // so far
	lastRound map[model.Frontend]int // the last round of each frontend
	// anchor is the frontend that is in every round, to show quickly whether the family works. It is the one that
	// passed last, or that showed the failure of the family.
	anchor model.Frontend
	// suspect is the partner of the last failure, if the cause may lie with that partner. Only a round with the
	// same partner can disprove the failure.
	suspect string

	familyFailure model.TunnelFailure        // why no frontend works
	failing       map[model.Frontend]failure // of single frontends

	mtu   int // 0: unknown
	mtuAt time.Time

	// The rounds in a row whose partners were silent.
	silentRounds int
	silentSince  time.Time
}

// chooseTargets returns the frontends of the next round: the anchor, and those that have waited longest.
func (f *familyState) chooseTargets(targets []target) []target {
	f.rounds++
	lastRound := make(map[model.Frontend]int, len(targets))
	for _, t := range targets {
		lastRound[t.Frontend] = f.lastRound[t.Frontend]
	}
	if _, exists := lastRound[f.anchor]; exists {
		lastRound[f.anchor] = -1
	}
	maps.DeleteFunc(f.failing, func(frontend model.Frontend, _ failure) bool {
		_, exists := lastRound[frontend]
		return !exists
	})
	slices.SortStableFunc(targets, func(a, b target) int { return cmp.Compare(lastRound[a.Frontend], lastRound[b.Frontend]) })
	targets = targets[:min(len(targets), frontendsPerRound)]
	for _, t := range targets {
		lastRound[t.Frontend] = f.rounds
	}
	f.lastRound = lastRound
	return targets
}

// choosePartner returns the node for the next round, or "". Nodes that send packets here take turns. If there
// are none, any node may be the next holder.
func (f *familyState) choosePartner(w *probeInput, targets []target, self string) string {
	candidates := slices.DeleteFunc(w.cluster.Partners(), func(node string) bool {
		return !firstOfFamily(w.cluster.Addresses(node), f.endpoint.Is6()).IsValid()
	})
	entries := map[string]bool{}
	for _, t := range targets {
		for _, node := range w.cluster.Entries(t.Addr) {
			entries[node] = true
		}
	}
	isEntry := func(node string) bool { return entries[node] }
	if slices.ContainsFunc(candidates, isEntry) {
		candidates = slices.DeleteFunc(candidates, func(node string) bool { return !isEntry(node) })
	}
	switch {
	case len(candidates) == 0:
		return ""
	case slices.Contains(candidates, f.suspect) && f.silentRounds == 0:
		return f.suspect
	}
	after, _ := slices.BinarySearch(candidates, self) // so the nodes do not all begin with the same partner
	return candidates[(after+f.rounds)%len(candidates)]
}

// recordRound stores the result of a round.
func (f *familyState) recordRound(w *probeInput, partner string, probes []*probe) {
	f.probed = true
	f.familyFailure = model.TunnelFailure{}
	f.suspect = ""
	f.anchor = model.Frontend{}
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
		if why.concernsAllFrontends() {
			f.familyFailure = why.explain(f.endpoint.Is6())
			f.anchor = p.Frontend
			return
		}
		f.failing[p.Frontend] = why
	}
	if !f.anchor.Addr.IsValid() || len(f.failing) > maxFailingFrontends {
		example := slices.MinFunc(slices.Collect(maps.Keys(f.failing)), model.Frontend.Compare)
		f.familyFailure = f.failing[example].explain(f.endpoint.Is6())
	}
}

// recordMTU records the MTU of a route to this node. 0 means that there is no route.
func (f *familyState) recordMTU(mtu int) {
	mtu = min(mtu, model.EthernetMTU)
	if mtu > 0 &&
		(mtu <= cmp.Or(f.mtu, model.EthernetMTU) || time.Since(f.mtuAt) > mtuLifetime) {
		f.mtu = mtu
		f.mtuAt = time.Now()
	}
}

// tunnelFailures returns the failures for the heartbeat. Frontends with the same failure share an entry.
func (f *familyState) tunnelFailures() (out model.TunnelFailures) {
	if f.familyFailure.Why != "" {
		return model.TunnelFailures{f.familyFailure}
	}
	index := map[failure]int{}
	for _, frontend := range slices.SortedFunc(maps.Keys(f.failing), model.Frontend.Compare) {
		why := f.failing[frontend]
		if _, known := index[why]; !known {
			index[why] = len(out)
			out = append(out, why.explain(f.endpoint.Is6()))
		}
		out[index[why]].Frontends = append(out[index[why]].Frontends, frontend.Name())
	}
	return out
}
