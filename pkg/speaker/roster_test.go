package speaker

import (
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

func TestOnlyTheFirstLivingSpeakerWritesTheRoster(t *testing.T) {
	writer := &rosterWriter{config: Config{Node: "n2"}}
	for silence, want := range map[time.Duration]bool{0: false, leadsWithin: true} {
		status := election.Status{
			Settled: true, Speakers: map[string]election.Info{"n1": {FollowsRoster: true}, "n2": {FollowsRoster: true}},
			SilentFor: map[string]time.Duration{"n1": silence},
		}
		if got := writer.leads(status); got != want {
			t.Errorf("n1 is silent for %s, and n2 leads: %v", silence, got)
		}
	}
}
