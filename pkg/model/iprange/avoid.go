package iprange

// Avoid selects IPv4 addresses that must not be allocated, by their last byte.
type Avoid uint8

const (
	// AvoidBuggy excludes .0 and .255. Some equipment mistakes them for the network and broadcast
	// addresses of a /24.
	AvoidBuggy Avoid = 1 << iota
	// AvoidGateway excludes .1 and .254, the usual addresses of routers.
	AvoidGateway
)

// excludesLastByte reports whether addresses that end in b are excluded.
func (a Avoid) excludesLastByte(b uint64) bool {
	return a&AvoidBuggy != 0 && (b == 0 || b == 255) || a&AvoidGateway != 0 && (b == 1 || b == 254)
}

func (a Avoid) excludes(family Family, w uint128) bool {
	return family == IPv4 && a != 0 && a.excludesLastByte(w.lo&0xff)
}

// firstUsable returns the first address at or after w that is not excluded. The result is at most
// four steps away.
func (a Avoid) firstUsable(family Family, w uint128) uint128 {
	for a.excludes(family, w) {
		w = w.next()
	}
	return w
}

// lastUsable returns the last address at or before w that is not excluded.
func (a Avoid) lastUsable(family Family, w uint128) uint128 {
	for a.excludes(family, w) {
		w = w.prev()
	}
	return w
}

// countExcluded returns the number of excluded addresses from first to last.
func (a Avoid) countExcluded(family Family, first, last uint128) uint64 {
	if family != IPv4 || a == 0 {
		return 0
	}
	below := func(end uint64) (n uint64) { // counts excluded addresses before end
		for _, b := range []uint64{0, 1, 254, 255} {
			if a.excludesLastByte(b) {
				n += end >> 8
				if end&0xff > b {
					n++
				}
			}
		}
		return n
	}
	return below(last.lo+1) - below(first.lo)
}
