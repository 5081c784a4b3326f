package speaker

import (
	"runtime/debug"
	"testing"
)

func TestTheCollectorFollowsTheRestUnlessGOGCIsSet(t *testing.T) {
	const byUser = 77
	defer debug.SetGCPercent(debug.SetGCPercent(byUser))
	for _, c := range []struct {
		gogc     string
		inactive bool
		want     int
	}{{"77", true, byUser}, {"", true, inactiveGCPercent}, {"", false, activeGCPercent}} {
		t.Setenv("GOGC", c.gogc)
		TuneGC(c.inactive)
		if got := debug.SetGCPercent(byUser); got != c.want {
			t.Errorf("GOGC=%q, resting %v: the percentage is %d, want %d", c.gogc, c.inactive, got, c.want)
		}
	}
}
