package traffic

import (
	"context"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// window is the time over which rates are measured. It is a multiple of the interval at which the kernel updates the
// IPVS counters. Otherwise some windows would include one more update than others, and the rates would fluctuate.
const window = 2 * ipvs.CountEvery

// Rates measures the traffic rates of each port, and blocks for a few seconds to do so. Ports without traffic are not
// in the result.
func (m *Meter) Rates(ctx context.Context) ([]model.Rate, error) {
	first, err := m.Read()
	if err != nil {
		return nil, err
	}
	if !model.Sleep(ctx, time.Until(first.At.Add(window))) {
		return nil, ctx.Err()
	}
	second, err := m.read(0)
	if err != nil {
		return nil, err
	}

	before := make(map[model.Frontend]ipvs.Counters, len(first.Rows))
	for _, row := range first.Rows {
		if !row.Backend.IsValid() {
			before[row.Frontend] = row.Counters
		}
	}

	rates := []model.Rate{}
	seconds := second.At.Sub(first.At).Seconds()
	for _, row := range second.Rows {
		more := counterDelta(before[row.Frontend], row.Counters)
		if row.Backend.IsValid() || more == (ipvs.Counters{}) {
			continue
		}
		rates = append(rates, model.Rate{
			Frontend: row.Frontend.Name(), OneWay: row.DSR, Connections: float64(more.Connections) / seconds,
			PacketsIn: float64(more.PacketsIn) / seconds, PacketsOut: float64(more.PacketsOut) / seconds,
			BytesIn: float64(more.BytesIn) / seconds, BytesOut: float64(more.BytesOut) / seconds,
		})
	}
	return rates, nil
}
