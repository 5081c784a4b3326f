package healthcheck

import "net/netip"

const (
	// checksCeiling is the highest limit of concurrent checks. It bounds the memory of hanging checks, which need about
	// 10 KiB each. Checks that get an answer stay far below it: at 5,000 checks per second that take 2 ms each, ten run
	// at a time.
	checksCeiling = 4096
	// checksFloor is the lowest limit of concurrent checks, even if the process may open very few files.
	checksFloor = 16
)

// maxChecks returns the maximum number of concurrent checks. Each check needs a file descriptor,
// and half of the descriptors stay free for other purposes.
func maxChecks() int {
	return int(max(min(openFilesLimit()/2, checksCeiling), checksFloor))
}

// slots limits the number of concurrent checks: each running check occupies one slot. In a subnet that does not answer,
// each check keeps its slot for the whole timeout, and must not starve the checks of other subnets. Therefore a subnet
// may use at most as many slots as are free at that moment (dynamic thresholds; Choudhury and Hahne, IEEE/ACM
// Transactions on Networking 6(2), 1998). One hanging subnet uses at most half of the slots, n hanging subnets use
// n/(n+1) together, and a subnet that answers always gets a slot.
type slots struct {
	limit    int
	used     int
	networks map[netip.Prefix]*network // subnets with running or waiting checks
	waiting  []*network                // subnets with waiting checks, the longest waiting first
}

// network is a group of addresses that is likely to fail as a whole: the pods of a node, or a
// subnet of nodes.
type network struct {
	prefix  netip.Prefix
	used    int
	waiting []*state // in the order in which their checks were due
	listed  bool     // whether this subnet is in slots.waiting
}

// Prefix lengths by which targets are grouped into subnets. By default the pods of a node share a subnet of this size
// (kube-controller-manager, --node-cidr-mask-size-ipv4 and -ipv6).
const (
	bits4 = 24
	bits6 = 64
)

func networkOf(addr netip.Addr) netip.Prefix {
	bits := bits6
	if addr.Is4() {
		bits = bits4
	}
	prefix, _ := addr.Prefix(bits) // fails only for invalid lengths
	return prefix
}

// take reserves a slot for a target's check. If the target's subnet may not use another slot, take queues the target
// and returns false.
func (s *slots) take(state *state) bool {
	prefix := networkOf(state.target.Addr.Addr())
	n := s.networks[prefix]
	if n == nil {
		n = &network{prefix: prefix}
		s.networks[prefix] = n
	}
	if len(n.waiting) == 0 && s.allows(n) {
		n.used++
		s.used++
		return true
	}
	n.waiting = append(n.waiting, state)
	if !n.listed {
		n.listed = true
		s.waiting = append(s.waiting, n)
	}
	return false
}

// allows reports whether a subnet may run one more concurrent check.
func (s *slots) allows(n *network) bool { return n.used < s.limit-s.used }

// free releases the slot of a finished check, and reports whether other checks are waiting for a slot.
func (s *slots) free(state *state) bool {
	n := s.networks[networkOf(state.target.Addr.Addr())]
	n.used--
	s.used--
	s.removeIfUnused(n)
	return len(s.waiting) > 0
}

// resume reserves a slot for a waiting target and returns that target, or nil if no waiting check may start yet. The
// subnets take turns.
func (s *slots) resume() *state {
	for i := 0; i < len(s.waiting); {
		n := s.waiting[i]
		for len(n.waiting) > 0 && n.waiting[0].dropped {
			n.waiting = n.waiting[1:]
		}
		if len(n.waiting) > 0 && !s.allows(n) {
			i++
			continue
		}
		s.waiting = append(s.waiting[:i], s.waiting[i+1:]...)
		n.listed = false
		if len(n.waiting) == 0 {
			s.removeIfUnused(n)
			continue
		}
		state := n.waiting[0]
		n.waiting = n.waiting[1:]
		n.used++
		s.used++
		if len(n.waiting) > 0 {
			n.listed = true
			s.waiting = append(s.waiting, n)
		}
		return state
	}
	return nil
}

// removeIfUnused removes the subnet's entry if it has no running and no waiting checks.
func (s *slots) removeIfUnused(n *network) {
	if n.used == 0 && len(n.waiting) == 0 && !n.listed {
		delete(s.networks, n.prefix)
	}
}
