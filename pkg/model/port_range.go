package model

import "slices"

// IPVS does not support port ranges. So a range is represented by a frontend at its first port, and nftables marks the
// packets for all its ports. An additional IPVS service matches that mark (Frontend.Range). Its backends have port 0,
// which leaves the destination port unchanged.

// PortRange is the range of ports from Frontend.Port to Last.
type PortRange struct {
	Frontend
	Last uint16
	// Leader is the frontend whose IPVS services handle the packets for this range, which they select by firewall mark.
	// Normally that is the range's own frontend. With session affinity, all ranges and ports of a Service have the same
	// leader, so that a client reaches the same backend on all of them.
	Leader Frontend
}

// PortRange returns the range that starts at a frontend. For an ordinary frontend, it returns a range of one port and
// false. v may be nil.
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
	hasPort := r.Port <= frontend.Port && frontend.Port <= r.Last
	return r.Addr == frontend.Addr && r.Proto == frontend.Proto && hasPort
}

// LeaderOf returns the frontend whose IPVS services handle the packets for a port. If the port is part of a port range,
// that is the range's Leader. Otherwise it is the port itself.
func (v *VIP) LeaderOf(port Frontend) Frontend {
	for _, r := range v.PortRanges {
		if r.Contains(port) {
			return r.Leader
		}
	}
	return port
}
