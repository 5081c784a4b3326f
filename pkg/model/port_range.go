package model

import "slices"

// IPVS knows no port ranges. So a range is a frontend at its first port, and nftables marks the packets to all its ports.
// A further virtual service has this mark (Frontend.Range), and backends with port 0, which get the port unchanged.

// PortRange extends a frontend to the ports up to Last.
type PortRange struct {
	Frontend
	Last uint16
	// Leader is the frontend whose marked virtual services take the packets. With session affinity all ranges and
	// ports of a Service have one leader, so that they share its record of clients. Otherwise a range leads itself.
	Leader Frontend
}

// PortRange returns the range that begins with a frontend. An ordinary frontend is a range of one port, and the result
// is false. The VIP may be nil.
func (v *VIP) PortRange(frontend Frontend) (PortRange, bool) {
	frontend = frontend.ByAddress()
	if v != nil {
		i, found := slices.BinarySearchFunc(v.PortRanges, frontend, PortRange.Compare)
		if found {
			return v.PortRanges[i], true
		}
	}
	return PortRange{Frontend: frontend, Last: frontend.Port, Leader: frontend}, false
}

// Contains reports whether a frontend is a port of the range.
func (r PortRange) Contains(frontend Frontend) bool {
	return r.Addr == frontend.Addr && r.Proto == frontend.Proto && r.Port <= frontend.Port && frontend.Port <= r.Last
}

// LeaderOf returns the frontend whose marked virtual services take the packets to any port of the VIP.
func (v *VIP) LeaderOf(port Frontend) Frontend {
	for _, r := range v.PortRanges {
		if r.Contains(port) {
			return r.Leader
		}
	}
	return port
}
