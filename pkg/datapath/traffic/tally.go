package traffic

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// tally adds up the increases of the IPVS counters of a port or backend between readings. A plain sum of the counters
// would fall when one of the port's IPVS services is removed or recreated. Prometheus would see that as a counter
// reset, and count the remaining sum as new traffic.
type tally struct {
	service types.NamespacedName
	total   ipvs.Counters
	roseAt  time.Time
	// unsettled is true shortly after traffic, while the kernel may not have updated the backends' counters yet.
	unsettled bool
	// These fields hold the last counters of each IPVS virtual service that a port can have.
	byAddress, outside, syns, decap, portRange ipvs.Counters
}

// add updates the totals from the counters of the IPVS service that has the given firewall mark, and reports whether
// they have changed.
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
	// Skip incoming packets from a tunnel, because the node that encapsulated them has already counted them.
	if !mark.IsDecap() {
		t.total.Connections += more.Connections
		t.total.PacketsIn += more.PacketsIn
		t.total.BytesIn += more.BytesIn
	}
	t.total.PacketsOut += more.PacketsOut
	t.total.BytesOut += more.BytesOut
	return more != ipvs.Counters{}
}

// counterDelta returns how much the counters have grown between the readings last and now. If any counter fell, the
// counters were reset in between, so it returns the values of the newer reading unchanged.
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
