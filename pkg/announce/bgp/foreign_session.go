package bgp

import (
	"cmp"
	"encoding/binary"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// A router with graceful restart takes a new connection for a restart of its neighbour, and ends the old session
// (RFC 4724, section 4.2). If that session is the network plugin's, each attempt costs the routes to the node's pods.

const foreignSessionProblem = "another program on the node, such as Calico or Cilium, already has a BGP session with this router. " +
	"Fairlead waits until that session closes. If the session must stay, announce the VIPs with that program, " +
	"and remove the router from Fairlead's configuration"

// foreignCheckInterval is as long as the pause between two attempts to connect.
const foreignCheckInterval = 2 * time.Second

// yieldSession records that another program has the session of a peer, and reports whether it has.
func (s *Speaker) yieldSession(peer Peer, now time.Time) bool {
	maps.DeleteFunc(s.yielded, func(_ Peer, at time.Time) bool { return now.Sub(at) >= foreignCheckInterval })
	if _, recent := s.yielded[peer]; !recent {
		if !anyForeign(peer.sockets) {
			return false
		}
		s.yielded[peer] = now
		time.AfterFunc(foreignCheckInterval, s.sessions.notify)
	}
	s.sessions.recordFailure(peer.Router, func(*session) string { return foreignSessionProblem })
	return true
}

// sockets lists the established BGP connections between the node's address and the router, whichever side opened them.
func (p Peer) sockets() (sockets []string) {
	const local, remote, state, inode = 1, 2, 3, 9 // columns of proc_net(5)
	const established = "01"
	source := p.local().WithZone("")
	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(file) // a kernel without IPv6 has only one
		for line := range strings.Lines(string(table)) {
			fields := strings.Fields(line)
			if len(fields) <= inode || fields[state] != established {
				continue
			}
			from, to := parseSocketAddress(fields[local]), parseSocketAddress(fields[remote])
			isBGP := from.Port() == bgp.BGP_PORT || to.Port() == cmp.Or(p.Port, bgp.BGP_PORT)
			if isBGP && from.Addr() == source && to.Addr() == p.Router.WithZone("") {
				sockets = append(sockets, "socket:["+fields[inode]+"]")
			}
		}
	}
	return sockets
}

// parseSocketAddress reads a text of the kernel such as 0100007F:00B3. The address has words of 32 bits in the host's byte order.
func parseSocketAddress(text string) netip.AddrPort {
	address, portText, _ := strings.Cut(text, ":")
	var raw []byte
	for digits := range slices.Chunk([]byte(address), 8) {
		word, _ := strconv.ParseUint(string(digits), 16, 32)
		raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
	}
	addr, _ := netip.AddrFromSlice(raw)
	port, _ := strconv.ParseUint(portText, 16, 16)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port))
}
