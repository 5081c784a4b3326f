package stories

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// What the judge makes of a request. The name of a limit is a further outcome.
const (
	mustBeServed   = "owed"
	allowed        = "within the manual's time"
	noNodeCanServe = "no node can serve"
	addressLost    = "another host has the address"
)

// Outcomes counts requests by what the judge made of them.
type Outcomes map[string]int

func (o Outcomes) total() (sum int) {
	for _, count := range o {
		sum += count
	}
	return sum
}

// RequiredPercent returns which share of the requests that a node could serve had to be answered.
func (o Outcomes) RequiredPercent() int {
	return 100 * o[mustBeServed] / max(o.total()-o[noNodeCanServe]-o[addressLost], 1)
}

// Tally says how much the judge has demanded.
type Tally struct {
	// InFaults has the requests while any fault lasted. AfterHit has those of them whose path a fault had hit.
	InFaults, AfterHit Outcomes
}

// NewTally returns a Tally without requests.
func NewTally() Tally { return Tally{Outcomes{}, Outcomes{}} }

// Add adds the requests of another story.
func (t Tally) Add(other Tally) {
	for outcome, count := range other.InFaults {
		t.InFaults[outcome] += count
		t.AfterHit[outcome] += other.AfterHit[outcome]
	}
}

func (t Tally) String() string {
	var out strings.Builder
	const row = "%10v %12v  %s\n"
	fmt.Fprintf(&out, row, "in faults", "after a hit", "requests")
	for _, outcome := range slices.Sorted(maps.Keys(t.InFaults)) {
		fmt.Fprintf(&out, row, t.InFaults[outcome], t.AfterHit[outcome], outcome)
	}
	ofAll := func(o Outcomes) int { return 100 * o[mustBeServed] / max(o.total(), 1) }
	fmt.Fprintf(&out, row, ofAll(t.InFaults), ofAll(t.AfterHit), "% of all were owed")
	fmt.Fprintf(&out, row, t.InFaults.RequiredPercent(), t.AfterHit.RequiredPercent(), "% of those that a node could serve were owed")
	return out.String()
}
