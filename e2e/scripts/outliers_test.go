package scripts

import (
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/e2e/stories"
)

func TestABrokenPodStaysOnlyWithoutOutlierDetection(t *testing.T) {
	story := must(stories.Parse([]byte(`site nodes=2 control-planes=0 networks=1 announce=BGP families=ipv6 candidates=16
		set pool forwarding Masquerade
		service a n1 n2
		at 10s for 15s silent n2`)))
	for flag, brokenPromise := range map[string]string{"--no-outlier-detection=false": "", "--no-outlier-detection": "served"} {
		synctest.Test(t, func(t *testing.T) {
			s := newStage(t.Context(), story.Site, flag)
			defer s.killAll()
			if verdict := stories.Play(t.Context(), story, s); verdict.Promise != brokenPromise {
				t.Errorf("%s: want the broken promise %q:\n%s", flag, brokenPromise, stories.Report(story, verdict))
			}
		})
	}
}
