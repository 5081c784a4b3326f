package nodeping

import "testing"

func TestOnlyARefusalAfterASilenceShowsABoot(t *testing.T) {
	doubtTicks := pace{}.ticks(doubtTime)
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
		state := &pathState{path: Path{To: test.to}, answersPings: true, missed: test.silentTicks, doubtUntil: doubtTicks}
		state.judge(0, deadTicks)
		for tick, evidence := range test.answers {
			state.evidence.Store(int32(evidence))
			state.readChecks(tick)
			state.judge(tick, deadTicks)
			if test.booted && !state.dead && state.boot != booted {
				t.Errorf("%s: the node is back before its boot is known", name)
			}
		}
		if state.dead || (state.boot == booted) != test.booted {
			t.Errorf("%s: dead is %t, and the state of the boot %d", name, state.dead, state.boot)
		}
		state.judge(doubtTicks, deadTicks)
		if state.boot == booted || state.needsCheck(doubtTicks) {
			t.Errorf("%s: the doubt does not end", name)
		}
	}
}
