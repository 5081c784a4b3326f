package netif

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelWatchFiltersReportsOnlyAChangeToStrict(t *testing.T) {
	netnstest.Require(t)
	space := netnstest.New(t)
	space.Dummy("eth0", "10.0.0.1/24")
	var calls atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	space.Go(func() {
		defer close(ended)
		new(Kernel).WatchRPFilters(ctx, func() { calls.Add(1) })
	})
	defer func() { cancel(); <-ended }()
	set := func(device, value string) error {
		return netnstest.Sysctl("net/ipv4/conf/"+device+"/rp_filter", value)
	}
	netnstest.Eventually(t, "a call", 10*time.Second, func() bool {
		space.Do(func() error { return errors.Join(set("eth0", "2"), set("eth0", "1")) })
		return calls.Load() > 0
	})
	netnstest.Eventually(t, "the end of calls after other changes", 10*time.Second, func() bool {
		before := calls.Load()
		space.Do(func() error { return errors.Join(set("eth0", "0"), set("eth0", "2")) })
		time.Sleep(5 * strictAgainAfter)
		return calls.Load() == before
	})
}
