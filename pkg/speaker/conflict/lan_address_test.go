package conflict

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyALongSeriesOfProbesIsAWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, probe := &lanAddress{}, model.AddressClaim{MAC: "02:00:00:00:00:02", Probing: true}
		for age := time.Duration(0); age < time.Minute; age += time.Second {
			if got := state.isLinkProbe(probe); got != (age >= linkProbeSeriesAfter) {
				t.Fatalf("after %v of probes it is a watch: %t", age, got)
			}
			time.Sleep(time.Second)
		}
		if state.isLinkProbe(model.AddressClaim{MAC: probe.MAC}) || state.isLinkProbe(probe) {
			t.Error("a node that has announced the VIP counts as a watcher")
		}
	})
}
