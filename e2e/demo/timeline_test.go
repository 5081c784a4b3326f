package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
)

func TestTimelineShowsEveryFailedRequest(t *testing.T) {
	all, some, none := cluster.ProbeSlice{Answered: 5}, cluster.ProbeSlice{Answered: 4, Failed: 1}, cluster.ProbeSlice{Failed: 5}
	long := slices.Repeat([]cluster.ProbeSlice{all}, 60)
	for want, seen := range map[string][]cluster.ProbeSlice{
		"■··□■":                        {all, none, none, some, all},
		strings.Repeat("■", 50):        long,
		strings.Repeat("■", 60) + "□■": slices.Concat(long, []cluster.ProbeSlice{some}, long),
	} {
		if got := timeline(seen); got != want {
			t.Errorf("the timeline is %s, want %s", got, want)
		}
	}
}
