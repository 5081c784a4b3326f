package election

import (
	"testing"
	"time"
)

// slowed returns three speakers with one VIP. From now on the API server answers the holder late, and
// if all is set, the other speakers too.
func slowed(t *testing.T, seed uint64, lag time.Duration, all bool) (s *sim, holder *simNode) {
	t.Helper()
	s = newSim(seed, simConfig{nodes: 3, vips: 1, policy: Hold, liveness: true})
	s.playFor(t, begun, checkOneAnnouncer(s))
	holder = s.announcing(s.vips[0])[0]
	for _, n := range s.nodes {
		if all || n == holder {
			n.lag = lag
		}
	}
	return s, holder
}

func (s *sim) playFor(t *testing.T, period time.Duration, check func() error) {
	t.Helper()
	if err := s.run(s.now+period, check); err != nil {
		t.Fatal(err)
	}
}

func TestADrainMovesTheVIPAlthoughEveryRenewalIsLate(t *testing.T) {
	t.Parallel()
	for _, lag := range []time.Duration{600 * time.Millisecond, 1400 * time.Millisecond, 2200 * time.Millisecond} {
		for seed := range simSeeds(t) {
			s, holder := slowed(t, seed/2, lag, seed%2 == 0)
			served := bothChecks(checkOneAnnouncer(s), checkAlwaysServed(s))
			s.playFor(t, 10*time.Second, served)
			holder.cordoned = true
			s.updateCandidates()
			s.playFor(t, 15*time.Second, served)
			if now := s.announcing(s.vips[0]); len(now) != 1 || now[0] == holder {
				t.Fatalf("seed %d, answers after %v: 15 s after the drain of %s, %v announce the VIP", seed, lag,
					holder.name, names(now))
			}
		}
	}
}

// Each abort closes a connection, and the next handshake is more work for a busy API server.
func TestASlowHolderStopsAbortingItsRenewals(t *testing.T) {
	t.Parallel()
	for seed := range simSeeds(t) {
		s, _ := slowed(t, seed, 900*time.Millisecond, false)
		s.playFor(t, 10*time.Second, checkAlwaysServed(s))
		s.aborted = 0
		s.playFor(t, 20*time.Second, checkAlwaysServed(s))
		if s.aborted > 0 {
			t.Fatalf("seed %d: %d renewals were aborted in 20 s", seed, s.aborted)
		}
	}
}

func TestAHolderWhoseRenewalsAreWrittenButAnsweredTooLateCanBeDrained(t *testing.T) {
	t.Parallel()
	// With these seeds a peer finds the heartbeat expired first, and the watch tells the holder.
	for seed := range simSeeds(t, 194, 1151) {
		s, holder := slowed(t, seed, 3600*time.Millisecond, false)
		s.playFor(t, 20*time.Second, bothChecks(checkOverlapBounded(s), checkAlwaysServed(s)))
		holder.cordoned = true
		s.updateCandidates()
		s.playFor(t, 20*time.Second, bothChecks(checkOverlapBounded(s), checkAlwaysServed(s)))
		if s.overlap > 100*time.Millisecond {
			t.Fatalf("seed %d: two nodes announced the VIP for %v, longer than the watch takes", seed, s.overlap)
		}
		if now := s.announcing(s.vips[0]); len(now) != 1 || now[0] == holder {
			t.Fatalf("seed %d: 20 s after %s was cordoned, %v announce the VIP", seed, holder.name, names(now))
		}
	}
}

func TestSlowAnswersGiveNoVIPTwoUnrevokedHolders(t *testing.T) {
	t.Parallel()
	playAll(t, simConfig{policy: Hold, liveness: true}, checkOneUnrevoked, checkAllHeld,
		isSlow, isSlow, isCordoned, isWanted, isKilled, heals)
}
