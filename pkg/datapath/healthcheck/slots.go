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

// checkLimiter limits the number of concurrent checks: each running check occupies one slot. In a subnet that does not answer,
// each check keeps its slot for the whole timeout, and must not starve the checks of other subnets. Therefore a subnet
// may use at most as many slots as are free at that moment (dynamic thresholds; Choudhury and Hahne, IEEE/ACM
// Transactions on Networking 6(2), 1998). One hanging subnet uses at most half of the slots, n hanging subnets use
// n/(n+1) together, and a subnet that answers always gets a slot.
type checkLimiter struct {
	limit          int
	running        int
	subnets        map[netip.Prefix]*subnetChecks // subnets with running or waiting checks
	waitingSubnets []*subnetChecks                // subnets with waiting checks, the longest waiting first
}

// subnetChecks is a group of addresses that is likely to fail as a whole: the pods of a node, or a
// subnet of nodes.
type subnetChecks struct {
	prefix         netip.Prefix
	running        int
	waitingTargets []*targetState // in the order in which their checks were due
	isWaiting      bool           // whether this subnet is in checkLimiter.waitingSubnets
}

// Prefix lengths by which targets are grouped into subnets. By default the pods of a node share a subnet of this size
// (kube-controller-manager, --node-cidr-mask-size-ipv4 and -ipv6).
const (
	bits4 = 24
	bits6 = 64
)

func subnetOf(addr netip.Addr) netip.Prefix {
	bits := bits6
	if addr.Is4() {
		bits = bits4
	}
	prefix, _ := addr.Prefix(bits) // fails only for invalid lengths
	return prefix
}

// acquire reserves a slot for a target's check. If the target's subnet may not use another slot, take queues the target
// and returns false.
func (s *checkLimiter) acquire(state *targetState) bool {
	prefix := subnetOf(state.target.Addr.Addr())
	n := s.subnets[prefix]
	if n == nil {
		n = &subnetChecks{prefix: prefix}
		s.subnets[prefix] = n
	}
	if len(n.waitingTargets) == 0 && s.hasRoomFor(n) {
		n.running++
		s.running++
		return true
	}
	n.waitingTargets = append(n.waitingTargets, state)
	if !n.isWaiting {
		n.isWaiting = true
		s.waitingSubnets = append(s.waitingSubnets, n)
	}
	return false
}

// hasRoomFor reports whether a subnet may run one more concurrent check.
func (s *checkLimiter) hasRoomFor(n *subnetChecks) bool { return n.running < s.limit-s.running }

// release releases the slot of a finished check, and reports whether other checks are waiting for a slot.
func (s *checkLimiter) release(state *targetState) bool {
	n := s.subnets[subnetOf(state.target.Addr.Addr())]
	n.running--
	s.running--
	s.removeIfUnused(n)
	return len(s.waitingSubnets) > 0
}

// acquireForWaiting reserves a slot for a waiting target and returns that target, or nil if no waiting check may start yet. The
// subnets take turns.
func (s *checkLimiter) acquireForWaiting() *targetState {
	for i := 0; i < len(s.waitingSubnets); {
		n := s.waitingSubnets[i]
		for len(n.waitingTargets) > 0 && n.waitingTargets[0].removed {
			n.waitingTargets = n.waitingTargets[1:]
		}
		if len(n.waitingTargets) > 0 && !s.hasRoomFor(n) {
			i++
			continue
		}

		s.waitingSubnets = append(s.waitingSubnets[:i], s.waitingSubnets[i+1:]...)
		n.isWaiting = false
		if len(n.waitingTargets) == 0 {
			s.removeIfUnused(n)
			continue
		}

		state := n.waitingTargets[0]
		n.waitingTargets = n.waitingTargets[1:]
		n.running++
		s.running++
		if len(n.waitingTargets) > 0 {
			n.isWaiting = true
			s.waitingSubnets = append(s.waitingSubnets, n)
		}
		return state
	}
	return nil
}

// removeIfUnused removes the subnet's entry if it has no running and no waiting checks.
func (s *checkLimiter) removeIfUnused(n *subnetChecks) {
	if n.running == 0 && len(n.waitingTargets) == 0 && !n.isWaiting {
		delete(s.subnets, n.prefix)
	}
}
