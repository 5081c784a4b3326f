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

// foreignSessionProblem is the Session.Problem while another program on the node has a session with the same router.
// The speaker must not even try to connect then. A router with graceful restart treats a new connection as a restart of
// its neighbor, and closes the old session (RFC 4724, section 4.2). If that session belongs to the network plugin, each
// attempt would remove the routes to the node's pods.

const foreignSessionProblem = "another program on the node, such as Calico or Cilium, already has a BGP session with this router. " +
	"Fairlead waits until that session closes. If the session must stay, announce the VIPs with that program, " +
	"and remove the router from Fairlead's configuration"

// foreignCheckInterval is how often the speaker checks whether another program still has a session with a router. It
// equals ConnectRetry, the pause between two attempts to connect.
const foreignCheckInterval = 2 * time.Second

// checkForeignSession reports whether another program on the node has a BGP session with the peer's router. If so, it records
// that as the session's problem and schedules another check, and the caller must not connect.
func (s *Speaker) checkForeignSession(peer Peer, now time.Time) bool {
	maps.DeleteFunc(s.foreignSessionAt, func(_ Peer, at time.Time) bool { return now.Sub(at) >= foreignCheckInterval })
	if _, recent := s.foreignSessionAt[peer]; !recent {
		if !anyOwnedByOthers(peer.bgpSockets) {
			return false
		}
		s.foreignSessionAt[peer] = now
		time.AfterFunc(foreignCheckInterval, s.sessions.notify)
	}
	s.sessions.recordFailure(peer.Router, func(*session) string { return foreignSessionProblem })
	return true
}

// bgpSockets lists the established BGP connections between the node's address and the router, whichever side opened them.
func (p Peer) bgpSockets() (sockets []string) {
	const local, remote, state, inode = 1, 2, 3, 9 // column indexes in /proc/net/tcp, see proc_net(5)
	const established = "01"
	source := p.localAddress().WithZone("")

	for _, file := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(file) // /proc/net/tcp6 does not exist if IPv6 is disabled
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

// parseSocketAddress parses an address and port from /proc/net/tcp or tcp6, such as 0100007F:00B3. The address consists
// of 32-bit words in host byte order.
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
