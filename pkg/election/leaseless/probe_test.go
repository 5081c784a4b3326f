package leaseless

import (
	"context"
	"errors"
	"net/netip"
	"testing"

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
