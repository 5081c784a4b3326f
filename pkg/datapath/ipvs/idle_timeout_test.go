package ipvs

import (
	"testing"
	"time"

	"github.com/moby/ipvs"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

// timeouts is a socket that supports only the timeouts of IPVS.
type timeouts struct {
	*fakeHandle
	config ipvs.Config
}

func (t *timeouts) GetConfig() (*ipvs.Config, error) { return &t.config, nil }

func (t *timeouts) SetConfig(config *ipvs.Config) error {
	t.config.TimeoutTCP = config.TimeoutTCP
	return t.recordWrite("set config", nil)
}

func TestOnlyTheDefaultIdleTimeoutIsRaised(t *testing.T) {
	for before, want := range map[time.Duration]time.Duration{
		kernelIdleTimeout: IdleTimeout, IdleTimeout: IdleTimeout,
		10 * time.Second: 10 * time.Second, 48 * time.Hour: 48 * time.Hour,
	} {
		kernel := &timeouts{fakeHandle: newFakeHandle(), config: ipvs.Config{TimeoutTCP: before}}
		k := kernelWithHandles(time.Minute, kernel)
		if got, err := k.RaiseIdleTimeout(); got != want || kernel.config.TimeoutTCP != want ||
			err != nil {
			t.Errorf("%v became %v (returned %v, error %v), want %v", before,
				kernel.config.TimeoutTCP, got, err, want)
		}
		if before == IdleTimeout && len(kernel.writes) != 0 {
			t.Errorf("an unchanged timeout caused the writes %v", kernel.writes)
		}
		restored := before
		if want == IdleTimeout {
			restored = kernelIdleTimeout
		}
		if err := k.ResetIdleTimeout(); kernel.config.TimeoutTCP != restored || err != nil {
			t.Errorf("%v became %v after a reset (error %v), want %v", before,
				kernel.config.TimeoutTCP, err, restored)
		}
	}
}

func TestKernelIdleTimeoutIsRaisedAndReset(t *testing.T) {
	netnstest.Enter(t)
	k, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()
	for range 2 {
		if got, err := k.RaiseIdleTimeout(); got != IdleTimeout || err != nil {
			t.Errorf("the timeout is %v (error %v), want %v", got, err, IdleTimeout)
		}
	}
	if err := k.ResetIdleTimeout(); err != nil {
		t.Error(err)
	}
	config, err := k.worker.handle.GetConfig()
	if err != nil || config.TimeoutTCP != kernelIdleTimeout || config.TimeoutTCPFin == 0 ||
		config.TimeoutUDP == 0 {
		t.Errorf("after a reset the timeouts are %+v (error %v)", config, err)
	}
}

func TestAChosenIdleTimeoutReplacesAnyOtherAndEndsWithItsFlag(t *testing.T) {
	kernel := &timeouts{fakeHandle: newFakeHandle(), config: ipvs.Config{TimeoutTCP: 48 * time.Hour}}
	k := kernelWithHandles(time.Minute, kernel)
	if err := k.SetIdleTimeout(time.Hour); err != nil || kernel.config.TimeoutTCP.Truncate(time.Minute) != time.Hour {
		t.Errorf("the timeout is %v (error %v), want an hour", kernel.config.TimeoutTCP, err)
	}
	if got, err := k.RaiseIdleTimeout(); err != nil || got != IdleTimeout {
		t.Errorf("without the flag the timeout is %v (error %v), want %v", got, err, IdleTimeout)
	}
}
