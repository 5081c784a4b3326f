package election

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// With liveness messages and the policy Hold, a revoked holder may go on announcing a VIP beside its successor. These
// are the bounds, by the clock of the old holder.
const (
	// It heeds an announcement once the permit from its last renewal is over: TSelf.
	overlapHearing = 3 * time.Second
	// No permit lasts longer without an answer of a peer: see slow in extendPermit.
	overlapAlone = 4400 * time.Millisecond
	// The answers of peers without the API server give a permit for most of HoldFor, and the kernel keeps the VIPs of
	// a speaker that stops for as long.
	overlapVouched = 9 * time.Second
	// It waits for the announcement of a successor for HoldFor.
	overlapDeaf = 10 * time.Second
)

func TestConceptsHaveTheBoundsOfTheSimulation(t *testing.T) {
	text, err := os.ReadFile("../../docs/concepts/failover.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Split brain: two holders\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var got []time.Duration
	for _, match := range regexp.MustCompile(`([0-9.]+)\ss\b`).FindAllStringSubmatch(section, -1) {
		bound, err := time.ParseDuration(match[1] + "s")
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, bound)
	}
	want := []time.Duration{
		overlapVouched, overlapHearing, DefaultTiming().HandOverMin, overlapAlone, overlapVouched, overlapAlone,
		overlapVouched, overlapDeaf, overlapDeaf, overlapAlone, overlapDeaf, refresh, DefaultTiming().TSelf,
	}
	if !slices.Equal(got, want) {
		t.Errorf("the section \"Split brain\" has the times %v, the simulation %v", got, want)
	}
}

// lately says when something last happened to a running speaker, by its clock.
type lately struct {
	decided    Instant
	heard      map[string]Instant // another node announced the VIP
	mostLacked Instant            // most speakers within reach said that they lack the API server
	allLacked  Instant            // no peer within reach had the API server
}

// noteOutage notes how many speakers around a node lack the API server while the node decides.
func (s *sim) noteOutage(n *simNode) {
	now, reached, said, have := s.clock(n), 0, 0, 0
	for _, other := range s.nodes {
		if n.liveness[other.name].LacksAPI {
			said++
		}
		if other == n || other.down || other.lanCut || n.lanCut || s.firewall {
			continue
		}
		reached++
		if !s.lacksAPI(other) && !other.state.LivenessReply(s.clock(other), n.name).LacksAPI {
			have++
		}
	}
	n.lately.decided = now
	if said > 0 && 2*(said+1) > reached+1 {
		n.lately.mostLacked = now
	}
	if have == 0 {
		n.lately.allLacked = now
	}
}

// overlapBounded fails when a revoked holder announces a VIP beside another node for longer than
// docs/concepts/failover.md allows. Each old holder has its own time: its successor may fail in turn.
func overlapBounded(s *sim) func() error {
	type holding struct {
		node *simNode
		vip  string
	}
	var since map[holding]Instant
	return func() error {
		before := since
		since = nil
		for _, vip := range s.vips {
			nodes := s.announcingByLease(vip)
			if len(nodes) < 2 {
				continue
			}
			old := slices.DeleteFunc(slices.Clone(nodes), func(n *simNode) bool { return s.hasLease(n, vip) })
			if len(old) < len(nodes)-1 {
				return fmt.Errorf("%v all announce %s, and only %v were revoked", names(nodes), vip, names(old))
			}
			if since == nil {
				since = map[holding]Instant{}
			}
			for _, n := range old {
				began, known := before[holding{n, vip}]
				if !known {
					began = s.clock(n)
				}
				since[holding{n, vip}], s.overlap = began, max(s.overlap, s.clock(n).Sub(began))
				if reason := n.lately.overdue(s.clock(n), began, vip); reason != "" {
					return fmt.Errorf("%v have announced %s for %v, although %s %s", names(nodes), vip,
						s.clock(n).Sub(began), n.name, reason)
				}
			}
		}
		return nil
	}
}

// overdue says why an old holder should have stopped by now, if it should.
func (l lately) overdue(now, began Instant, vip string) string {
	switch {
	case l.heard[vip] >= began.Add(overlapHearing):
		return "hears its successor"
	case now > max(l.decided.Add(overlapAlone), l.mostLacked.Add(overlapVouched)):
		return "has no running speaker"
	case l.decided > max(began, l.allLacked).Add(overlapDeaf):
		return "reaches a peer with the API server"
	}
	return ""
}

// overlapOnTheLANBounded fails when any two nodes on the LAN announce a VIP for longer than one fault
// may cause. Only a rare chain of faults could do so rightly.
func overlapOnTheLANBounded(s *sim) func() error {
	alone := map[string]time.Duration{} // when each VIP last had one announcer at most
	return func() error {
		for _, vip := range s.vips {
			nodes := slices.DeleteFunc(s.announcing(vip), func(n *simNode) bool { return n.lanCut })
			if len(nodes) < 2 {
				alone[vip] = s.now
			} else if s.now-alone[vip] > overlapVouched {
				return fmt.Errorf("two nodes have announced %s for more than %v, now %v", vip, overlapVouched, names(nodes))
			}
		}
		return nil
	}
}

func TestSplitBrainIsBounded(t *testing.T) {
	t.Parallel()
	worst := []uint64{241, 370, 1797} // of 2,000: 8.1 and 8.4 s on the LAN, and a holder that is cut off for a minute
	worst = append(worst, 621)        // a lost peer returns to a holder without the API server
	check := func(s *sim) func() error { return both(overlapBounded(s), overlapOnTheLANBounded(s)) }
	playSeeds(t, append(seeds(t), worst...), setup{policy: Hold, liveness: true, slow: 20}, check, allHeld,
		freezes, isKilled, losesAPI, losesLAN, heals, isCordoned, apiAway)
}

func TestSplitBrainInAPartitionedNetworkIsBounded(t *testing.T) {
	t.Parallel()
	worst := []uint64{39, 671, 1198} // of 2,000: 13 to 16.2 s, with an outage of all
	playSeeds(t, append(seeds(t), worst...), setup{policy: Hold, liveness: true, split: true}, overlapBounded, allHeld,
		losesAPI, heals)
}

// TestTheBoundsOfSplitBrainAreReached has the worst faults for each row of the table in docs/concepts/failover.md.
// Node 0 is the holder.
func TestTheBoundsOfSplitBrainAreReached(t *testing.T) {
	t.Parallel()
	const sec = time.Second
	whole := setup{nodes: 3, vips: 1, policy: Hold, liveness: true}
	split, two, release := whole, whole, whole
	split.split, two.nodes, release.split, release.policy = true, 2, true, Release
	cutOff := []fault{{0, 0, losesAPI}, {0, 0, losesLAN}}
	backOnTheLAN := append(slices.Clone(cutOff), fault{1200 * time.Millisecond, 0, losesLAN})
	backTooLate := append(slices.Clone(cutOff), fault{0, 0, isFirewalled}, fault{9 * sec, 0, losesLAN})
	killedInOutage := []fault{{0, 0, apiAway}, {9 * sec, 0, isKilled}, {9 * sec, 0, apiReturns}}
	outageFollows := []fault{{0, 1, losesAPI}, {0, 0, losesAPI}, {7 * sec, 0, apiAway}, {37 * sec, 0, apiReturns}}
	for name, test := range map[string]struct {
		with        setup
		faults      []fault
		least, most time.Duration // by the clock of the holder, which may be a tenth fast
	}{
		"it hears its successor":             {whole, backOnTheLAN, 2 * sec, overlapHearing},
		"its speaker is killed":              {whole, []fault{{0, 0, isKilled}}, 2 * sec, overlapAlone},
		"its speaker is killed in an outage": {whole, killedInOutage, 7 * sec, overlapVouched},
		"it reaches no peer":                 {whole, cutOff, 3 * sec, overlapAlone},
		"it hears no announcement":           {split, backOnTheLAN, 8 * sec, overlapDeaf},
		"an outage of 30 s follows":          {split, outageFollows, 35 * sec, 36*sec*11/10 + overlapDeaf},
		"it missed the first announcements":  {two, backTooLate, 25 * sec, (refresh + sec/4) * 11 / 10},
		"the policy is Release":              {release, backOnTheLAN, 2 * sec, overlapHearing},
	} {
		t.Run(name, func(t *testing.T) {
			longest := time.Duration(0)
			for seed := range uint64(8) {
				s := newSim(seed, test.with)
				s.playFor(t, begun, oneAnnounces(s))
				holder := slices.Index(s.nodes, s.announcing(s.vips[0])[0])
				for _, f := range test.faults {
					s.play([]fault{{f.at, holder + f.node, f.kind}})
				}
				s.playFor(t, test.most+15*sec, overlapBounded(s))
				longest = max(longest, s.overlap)
			}
			if longest < test.least || longest > test.most {
				t.Errorf("the longest overlap lasts %v, want %v to %v", longest, test.least, test.most)
			}
		})
	}
}
