package speaker

import (
	"runtime/debug"
	"testing"
)

func TestTheCollectorFollowsTheRestUnlessGOGCIsSet(t *testing.T) {
	const byUser = 77
	defer debug.SetGCPercent(debug.SetGCPercent(byUser))
	for _, c := range []struct {
		gogc    string
		resting bool
		want    int
	}{{"77", true, byUser}, {"", true, restingGCPercent}, {"", false, candidateGCPercent}} {
		t.Setenv("GOGC", c.gogc)
		TuneGC(c.resting)
		if got := debug.SetGCPercent(byUser); got != c.want {
			t.Errorf("GOGC=%q, resting %v: the percentage is %d, want %d", c.gogc, c.resting, got, c.want)
		}
	}
}
