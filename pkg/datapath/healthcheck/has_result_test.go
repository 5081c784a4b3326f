package healthcheck

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestAnAwaitedFirstSuccessIsReportedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notified := false
		checker := New(Config{Notify: func() { notified = true }, Probe: func(context.Context, model.Target) error { return nil }})
		awaited := model.Target{Check: model.Check{Interval: time.Minute, Timeout: time.Second, MustPass: true}}
		checker.Change(map[model.Target]bool{awaited: true})
		go checker.Run(t.Context())
		synctest.Wait()
		if !notified || !checker.HasResult()[awaited] {
			t.Errorf("notified: %v, has a result: %v", notified, checker.HasResult())
		}
		checker.Change(map[model.Target]bool{awaited: false})
		if len(checker.HasResult()) > 0 {
			t.Error("a removed target keeps its result")
		}
	})
}
