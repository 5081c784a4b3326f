package bgp

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/api"
)

const (
	// bfdCheckInterval is how often the speaker checks whether another program uses the BFD ports. Each check reads
	// /proc, so a shorter interval costs CPU. With a longer one, both programs compete for BFD packets for longer.
	bfdCheckInterval = 2 * time.Second
	// bfdReclaimAfter is how long the BFD ports must be free before the speaker uses them again. If it were shorter,
	// the speaker could take the ports while another BFD daemon that used them is only restarting. If it were longer, sessions would
	// run without BFD for longer than necessary.
	bfdReclaimAfter = time.Minute
	// bfdStartTimeout is how long BFD may take to come up after the BGP session, before the speaker reports a problem. It must
	// cover a few packets, and both ends send only one packet per second until BFD is up.
	bfdStartTimeout = 5 * time.Second
)

const bfdPortsProblem = "another program on the node uses the BFD ports (UDP 3784 and 4784). Stop that program, or set the field \"bfd\" to false"

// explainMissingBFD says why BFD is not up. Single-hop and multihop BFD use different ports (RFC 5881, RFC 5883), so both ends
// must use the same mode.
func (s *session) explainMissingBFD(now time.Time) string {
	const silent = "the router does not answer BFD packets. %s. " +
		"FRR also needs bfdd=yes in /etc/frr/daemons. Then check that firewalls allow UDP port %d. " +
		"To run without BFD, set the field \"bfd\" to false"
	usesOtherMode := now.Sub(s.unmatchedBFDAt) < bfdStartTimeout
	switch {
	case usesOtherMode && s.peer.Near:
		return "the router uses multihop BFD, but the node uses single-hop BFD because they are directly connected. " +
			"On the router, remove ebgp-multihop from this neighbor (in BIRD, set direct)"
	case usesOtherMode:
		return "the router uses single-hop BFD, but the node uses multihop BFD because their addresses are in different subnets. " +
			"On the router, set ebgp-multihop for this neighbor (in BIRD, multihop), or peer with the router's address in the node's subnet"
	case s.peer.Near:
		return fmt.Sprintf(silent, "Enable BFD for this neighbor on the router, without multihop", 3784)
	}
	return fmt.Sprintf(silent, "The router is not directly connected, so enable multihop BFD for this neighbor on the router "+
		"(in FRR, set bfd and ebgp-multihop)", 4784)
}

// recordUnmatchedBFD records a BFD packet for which gobgp has no session. If a configured router keeps sending such
// packets, it uses multihop BFD while the node uses single-hop BFD, or the reverse. explainMissingBFD reports that.
func (s *sessionTracker) recordUnmatchedBFD(sender netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.byRouter[sender.Unmap()]; known != nil {
		known.unmatchedBFDAt = time.Now()
	}
}

// bfdPortUsage tracks whether another program on the node uses the BFD ports. Binding does not detect that: gobgp and FRR
// both allow other sockets to share their ports, and the kernel then silently delivers all packets to only one of the
// programs.
type bfdPortUsage struct {
	checkInUse             func() bool // reports whether another program has a BFD port open now
	inUse                  bool
	checkedAt, lastInUseAt time.Time
}

// syncBFDWithPortUse disables BFD while another program uses the BFD ports, and enables it again once the ports have been free
// for bfdReclaimAfter. The BGP sessions stay up.
func (s *Speaker) syncBFDWithPortUse(peers []Peer, now time.Time) error {
	b := &s.bfdPorts
	if now.Sub(b.checkedAt) < bfdCheckInterval || !slices.ContainsFunc(peers, func(p Peer) bool { return p.BFD }) {
		return nil
	}

	b.checkedAt = now
	if b.checkInUse() {
		b.lastInUseAt = now
	}
	taken := now.Sub(b.lastInUseAt) < bfdReclaimAfter
	if taken == b.inUse {
		return nil
	}

	b.inUse = taken
	var failures []error
	for _, peer := range s.peers {
		if !peer.BFD {
			continue
		}
		if _, err := s.server.UpdatePeer(context.Background(),
			&api.UpdatePeerRequest{Peer: s.peerConfig(peer)}); err != nil {
			failures = append(failures, fmt.Errorf("switch BFD with %s: %w", peer.Router, err))
		}
	}
	return errors.Join(failures...)
}

// othersUseBFDPorts reports whether another process has a UDP socket on the single-hop or multihop BFD port.
func othersUseBFDPorts() bool { return othersUseUDPPorts(3784, 4784) }

// othersUseUDPPorts reports whether another process has a UDP socket on any of the given ports.
func othersUseUDPPorts(ports ...uint16) bool {
	return anyOwnedByOthers(func() []string { return udpSockets(ports) })
}

// anyOwnedByOthers reports whether any of the sockets returned by the function list belongs to another process, that is, does
// not appear in /proc/self/fd. A socket that this process has just closed does not appear there either. So anyOwnedByOthers
// calls list a second time, and counts only the sockets that still exist.
func anyOwnedByOthers(list func() []string) bool {
	sockets := list()
	if len(sockets) == 0 {
		return false
	}
	files, _ := filepath.Glob("/proc/self/fd/*") // Glob fails only for an invalid pattern
	for _, file := range files {
		target, _ := os.Readlink(file) // fails if the descriptor has been closed meanwhile
		sockets = slices.DeleteFunc(sockets, func(socket string) bool { return socket == target })
	}
	return len(sockets) > 0 &&
		slices.ContainsFunc(list(), func(s string) bool { return slices.Contains(sockets, s) })
}

// udpSockets lists the UDP sockets that are bound to any of the given ports. Each has the form "socket:[inode]", like
// the links in /proc/self/fd (proc_net(5)).
func udpSockets(ports []uint16) (sockets []string) {
	const local, inode = 1, 9 // column indexes in /proc/net/udp
	for _, file := range []string{"/proc/net/udp", "/proc/net/udp6"} {
		table, _ := os.ReadFile(file) // /proc/net/udp6 does not exist if IPv6 is disabled
		for _, port := range ports {
			suffix := fmt.Sprintf(":%04X", port)
			for line := range strings.Lines(string(table)) {
				if fields := strings.Fields(line); len(fields) > inode && strings.HasSuffix(fields[local], suffix) {
					sockets = append(sockets, "socket:["+fields[inode]+"]")
				}
			}
		}
	}
	return sockets
}
