package election

import (
	"testing"
	"time"
)

// A busy node needs longer for a renewal than its peers need to say that the API server answers.
func TestEachAttemptOfALateRenewalGetsMoreTime(t *testing.T) {
	for attempted, abort := range map[Instant]bool{100 * second: true, 102 * second: false} {
		now, view := attempted+second, scene()
		view.Policy, view.AttemptedAt, view.PermitUntil = Hold, attempted, now+second
		view.Liveness = map[string]PeerLiveness{"b": {HeardAt: now, ProbeSentAt: now, LivenessMessage: LivenessMessage{HasAPI: true}}}
		if got := Decide(now, DefaultTiming(), view).AbortRenewal; got != abort {
			t.Errorf("the attempt at %v is given up after a second: %v, want %v", time.Duration(attempted), got, abort)
		}
	}
}

func TestHolderServesWhileMostSpeakersCannotTellOfTheAPIServer(t *testing.T) {
	for _, test := range []struct {
		now   Instant
		peer  PeerLiveness
		holds bool
	}{{104 * second, answering, true}, {104 * second, quiet, false}, {109 * second, answering, false}} {
		view := scene()
		view.Policy, view.PermitUntil, view.Liveness = Hold, test.now+1, map[string]PeerLiveness{"b": test.peer, "c": quiet}
		if until := Decide(test.now, DefaultTiming(), view).PermitUntil; until > view.PermitUntil != test.holds {
			t.Errorf("%+v: the right lasts until %v", test, time.Duration(until))
		}
	}
}
