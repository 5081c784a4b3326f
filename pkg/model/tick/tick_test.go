package tick

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksKeepTheirTimesAfterSignalsAndStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		midnight := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 650*time.Millisecond)
		defer cancel()
		signal := make(chan struct{})
		time.AfterFunc(120*time.Millisecond, func() { signal <- struct{}{} })
		time.Sleep(30 * time.Millisecond)
		got := ""
		for ticked := range Every(ctx, 100*time.Millisecond, signal) {
			got += fmt.Sprintln(time.Since(midnight), ticked)
			if time.Since(midnight) == 200*time.Millisecond {
				time.Sleep(350 * time.Millisecond)
			}
		}
		if want := "100ms true\n120ms false\n200ms true\n550ms true\n600ms true\n"; got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	})
}

func TestASharedClockServesAllPeriodsAndStopsWhenNobodyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		midnight := time.Now()
		ctx := Share(t.Context())
		clock := From(ctx)
		slow := From(Share(ctx)).Next(time.Second)
		if clock.Next(time.Second) != slow {
			t.Fatal("two users of one period have different ticks")
		}
		<-clock.Next(300 * time.Millisecond)
		first := time.Since(midnight)
		<-slow
		if first != 300*time.Millisecond || time.Since(midnight) != time.Second {
			t.Errorf("the ticks came after %v and %v", first, time.Since(midnight))
		}
		time.Sleep(2 * time.Second)
		if clock.timer.Stop() {
			t.Error("the timer runs although nobody waits")
		}
	})
}
