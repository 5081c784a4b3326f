package leaseless

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestAVIPThatCannotBeProbedBlocksNoOther(t *testing.T) {
	const good, bad = "192.0.2.10", "198.51.100.10"
	e := New(Config{
		Host: "lb1", Clock: election.BootTime, Notify: func() {}, Metrics: NewMetrics(prometheus.NewRegistry()),
		Probe: func(context.Context, []string) (map[string]model.AddressClaim, error) {
			return nil, model.Failures{netip.MustParseAddr(bad): errors.New("no Ethernet")}
		},
	})
	e.SetHosts(map[string][]netip.Addr{good: {loopback(0)}, bad: {loopback(0)}}, "file")
	e.probeVIPs(t.Context(), []string{good, bad})
	for vip, want := range map[string]bool{good: true, bad: false} {
		if free := e.state.vips[vip].probe.freeAt > 0; free != want {
			t.Errorf("%s counts as free: %t, want %t", vip, free, want)
		}
	}
}

func TestASlowProbeCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New(Config{
			Host: "lb1", Clock: election.BootTime,
			Probe: func(ctx context.Context, _ []string) (map[string]model.AddressClaim, error) {
				time.Sleep(10 * time.Second)
				return nil, ctx.Err()
			},
		})
		e.SetHosts(map[string][]netip.Addr{testVIP: {loopback(0)}}, "file")
		e.probeVIPs(t.Context(), []string{testVIP})
		if e.state.vips[testVIP].probe.freeAt == 0 {
			t.Error("the VIP counts as used, although nobody has answered")
		}
	})
}
