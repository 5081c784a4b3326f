package nodeping

import "testing"

func TestOnlyARefusalAfterASilenceShowsABoot(t *testing.T) {
	doubtTicks := tickRate{}.toTicks(distrustPingsTime)
	for name, test := range map[string]struct {
		to          Destination
		silentTicks int
		answers     []Evidence
		booted      bool
	}{
		"a pod runs before the speaker":           {ToNode, deadTicks, []Evidence{Backend, Kernel, Backend}, true},
		"the speaker follows":                     {ToNode, deadTicks, []Evidence{Backend | Kernel, Program, Kernel}, false},
		"a link returns, and a pod answers first": {ToNode, deadTicks, []Evidence{Backend, Backend}, false},
		"only the speaker has ended":              {ToNode, 0, []Evidence{Backend | Kernel}, false},
		"the pod network returns":                 {ToPods, deadTicks, []Evidence{Backend | Kernel}, false},
	} {
		state := &pathState{path: Path{To: test.to}, answersPings: true, missedTicks: test.silentTicks, distrustPingsUntil: doubtTicks}
		state.updateLiveness(0, deadTicks)
		for tick, evidence := range test.answers {
			state.checkResults.Store(int32(evidence))
			state.applyCheckResults(tick)
			state.updateLiveness(tick, deadTicks)
			if test.booted && !state.dead && state.bootState != booted {
				t.Errorf("%s: the node is back before its boot is known", name)
			}
		}
		if state.dead || (state.bootState == booted) != test.booted {
			t.Errorf("%s: dead is %t, and the state of the boot %d", name, state.dead, state.bootState)
		}
		state.updateLiveness(doubtTicks, deadTicks)
		if state.bootState == booted || state.needsCheck(doubtTicks) {
			t.Errorf("%s: the doubt does not end", name)
		}
	}
}
