package election

import (
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
)

// TestReconnectsAfterAnOutageUnlessTheWatchContinues ends an outage of the API server with a
// successful renewal.
func TestReconnectsAfterAnOutageUnlessTheWatchContinues(t *testing.T) {
	at := func(seconds int) Instant { return Instant(seconds) * Instant(time.Second) }
	for name, test := range map[string]struct {
		renewed, failed, watched, answered Instant
		watchContinues                     bool          // brings the renewal
		want                               time.Duration // until the speaker reconnects; -1 for never
	}{
		"the watch was silent":             {at(10), at(13), at(12), at(14), false, 0},
		"no request failed":                {at(13), 0, at(12), at(14), false, -1},
		"the outage is long ago":           {at(13), at(12), at(11), at(14), false, -1},
		"a later request failed":           {at(10), at(14), at(12), at(13), false, -1},
		"the watch stopped after an event": {at(10), at(13), at(14), at(15), false, watchLag},
		"the API server was only slow":     {at(10), at(13), at(14), at(15), true, -1},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState("a", DefaultTiming())
			s.SetInfo(Info{})
			s.view.RenewedAt, s.view.FailedAt, s.watchedAt = test.renewed, test.failed, test.watched
			store := &leaseStore{leases: map[string]*coordinationv1.Lease{}}
			request := s.renew(test.answered, nil)
			if _, err := complete(s, test.answered, request, store); err != nil {
				t.Fatal(err)
			}
			if test.watchContinues {
				s.LeaseChanged(test.answered, s.ownHeartbeat())
			}
			got := time.Duration(-1)
			for lag := time.Duration(0); lag <= 2*watchLag && got < 0; lag += watchLag / 4 {
				if s.Next(test.answered.Add(lag)); s.TakeSignals().Reconnect {
					got = lag
				}
			}
			if got != test.want {
				t.Errorf("the speaker reconnects after %v, want %v", got, test.want)
			}
		})
	}
}

// A busy node needs longer for a renewal than its peers need to say that the API server answers.
func TestEachAttemptOfALateRenewalGetsMoreTime(t *testing.T) {
	for attempted, abort := range map[Instant]bool{100 * second: true, 102 * second: false} {
		now, view := attempted+second, scene()
		view.Policy, view.AttemptedAt, view.RightUntil = Hold, attempted, now+second
		view.Reach = map[string]Reach{"b": {HeardAt: now, SaidAt: now, News: News{HasAPI: true}}}
		if got := Decide(now, DefaultTiming(), view).AbortRenewal; got != abort {
			t.Errorf("the attempt at %v is given up after a second: %v, want %v", time.Duration(attempted), got, abort)
		}
	}
}

func TestHolderServesWhileMostSpeakersCannotTellOfTheAPIServer(t *testing.T) {
	for _, test := range []struct {
		now   Instant
		peer  Reach
		holds bool
	}{{104 * second, answering, true}, {104 * second, quiet, false}, {109 * second, answering, false}} {
		view := scene()
		view.Policy, view.RightUntil, view.Reach = Hold, test.now+1, map[string]Reach{"b": test.peer, "c": quiet}
		if until := Decide(test.now, DefaultTiming(), view).RightUntil; until > view.RightUntil != test.holds {
			t.Errorf("%+v: the right lasts until %v", test, time.Duration(until))
		}
	}
}
