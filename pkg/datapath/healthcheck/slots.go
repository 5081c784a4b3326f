package healthcheck

import "net/netip"

const (
	// checksCeiling limits the memory of hanging checks, which need about 10 KiB each. Checks that get
	// an answer need few slots: 5,000 checks per second that take 2 ms each use ten slots at a
	// time.
	checksCeiling = 4096
	// checksFloor is the minimum for a process with a very low limit of open files.
	checksFloor = 16
)

// maxChecks returns the maximum number of concurrent checks. Each check needs a file descriptor,
// and half of the descriptors stay free for other purposes.
func maxChecks() int {
	return int(max(min(openFilesLimit()/2, checksCeiling), checksFloor))
}

// slots limits the number of concurrent checks. In a network that does not answer, each check
// occupies its slot for the whole timeout. Such a network must not take the slots of other
// networks. Therefore a network may use at most as many slots as are free at that moment (dynamic
// thresholds; Choudhury and Hahne, IEEE/ACM Transactions on Networking 6(2), 1998). One hanging
// network uses at most half of the slots, n hanging networks use n/(n+1) together, and a network
// that answers always gets a slot.
type slots struct {
	limit    int
	used     int
	networks map[netip.Prefix]*network // networks with running or waiting checks
	waiting  []*network                // networks with waiting checks, the longest waiting first
}

// network is a group of addresses that is likely to fail as a whole: the pods of a node, or a
// subnet of nodes.
type network struct {
	prefix  netip.Prefix
	used    int
	waiting []*state // in the order in which their checks were due
	listed  bool     // in slots.waiting
}

// Prefix lengths of a network. By default the pods of a node share a prefix of this length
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

// take gives a slot to the state. If the network has no free slot, take queues the state and
// returns false.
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

// allows reports whether a network may use one more slot.
func (s *slots) allows(n *network) bool { return n.used < s.limit-s.used }

// free releases the slot of a state and reports whether other states wait for a slot.
func (s *slots) free(state *state) bool {
	n := s.networks[networkOf(state.target.Addr.Addr())]
	n.used--
	s.used--
	s.removeIfUnused(n)
	return len(s.waiting) > 0
}

// resume gives a slot to a waiting state and returns the state, or nil if no waiting state may have
// a slot. The networks take turns.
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

// removeIfUnused removes the network if it has no running and no waiting checks.
func (s *slots) removeIfUnused(n *network) {
	if n.used == 0 && len(n.waiting) == 0 && !n.listed {
		delete(s.networks, n.prefix)
	}
}
