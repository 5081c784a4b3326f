package traffic

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyMissedTicksAreAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meter, stop := &pauseMeter{lastTick: time.Now()}, make(chan struct{})
		time.Sleep(time.Second + tickEvery)
		if pause := meter.take(); pause != time.Second {
			t.Errorf("without ticks the pause is %v, want 1s", pause)
		}
		go meter.run(stop)
		defer close(stop)
		time.Sleep(time.Minute)
		if pause := meter.take(); pause != 0 {
			t.Errorf("with ticks the pause is %v", pause)
		}
	})
}
