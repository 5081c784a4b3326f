package traffic

import (
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// runningTotal adds up the increases of the IPVS counters of a port or backend between readings. A plain sum of the counters
// would fall when one of the port's IPVS services is removed or recreated. Prometheus would see that as a counter
// reset, and count the remaining sum as new traffic.
type runningTotal struct {
	service        types.NamespacedName
	total          ipvs.Counters
	lastIncreaseAt time.Time
	// countersMayLag is true shortly after traffic, while the kernel may not have updated the backends' counters yet.
	countersMayLag bool
	// These fields hold the last counters of each IPVS virtual service that a port can have.
	lastByAddress, lastExternal, lastSYNs, lastDecap, lastPortRange ipvs.Counters
}

// add updates the totals from the counters of the IPVS service that has the given firewall mark, and reports whether
// they have changed.
func (t *runningTotal) add(mark model.Mark, now ipvs.Counters) bool {
	last := &t.lastExternal
	switch {
	case mark == 0:
		last = &t.lastByAddress
	case mark.IsRange():
		last = &t.lastPortRange
	case mark.IsForSYNs():
		last = &t.lastSYNs
	case mark.IsDecap():
		last = &t.lastDecap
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
	packetsFell := now.PacketsIn < last.PacketsIn || now.PacketsOut < last.PacketsOut
	bytesFell := now.BytesIn < last.BytesIn || now.BytesOut < last.BytesOut
	if now.Connections < last.Connections || packetsFell || bytesFell {
		return now
	}
	return ipvs.Counters{
		Connections: now.Connections - last.Connections,
		PacketsIn:   now.PacketsIn - last.PacketsIn, PacketsOut: now.PacketsOut - last.PacketsOut,
		BytesIn: now.BytesIn - last.BytesIn, BytesOut: now.BytesOut - last.BytesOut,
	}
}
