package traffic

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// tally adds up what the IPVS services of a port count between readings. A plain sum would fall when one of
// the services is removed or added again. Prometheus would then take the rest of the sum for new traffic.
type tally struct {
	service types.NamespacedName
	total   ipvs.Counters
	roseAt  time.Time
	// unsettled says that the counters of the backends may still rise for the same traffic.
	unsettled bool
	// The last counters of each IPVS service.
	byAddress, outside, syns, decap, portRange ipvs.Counters
}

// add takes the counters of the IPVS service with a mark, and reports whether they have changed.
func (t *tally) add(mark model.Mark, now ipvs.Counters) bool {
	last := &t.outside
	switch {
	case mark == 0:
		last = &t.byAddress
	case mark.IsRange():
		last = &t.portRange
	case mark.IsForSYNs():
		last = &t.syns
	case mark.IsDecap():
		last = &t.decap
	}
	more := counterDelta(*last, now)
	*last = now
	if !mark.IsDecap() { // else the node that encapsulated the packets has counted them
		t.total.Connections += more.Connections
		t.total.PacketsIn += more.PacketsIn
		t.total.BytesIn += more.BytesIn
	}
	t.total.PacketsOut += more.PacketsOut
	t.total.BytesOut += more.BytesOut
	return more != ipvs.Counters{}
}

// counterDelta returns what was counted between two readings. If any counter fell, all have begun again at 0.
func counterDelta(last, now ipvs.Counters) ipvs.Counters {
	if now.Connections < last.Connections || now.PacketsIn < last.PacketsIn || now.PacketsOut < last.PacketsOut ||
		now.BytesIn < last.BytesIn || now.BytesOut < last.BytesOut {
		return now
	}
	return ipvs.Counters{
		Connections: now.Connections - last.Connections,
		PacketsIn:   now.PacketsIn - last.PacketsIn, PacketsOut: now.PacketsOut - last.PacketsOut,
		BytesIn: now.BytesIn - last.BytesIn, BytesOut: now.BytesOut - last.BytesOut,
	}
}
