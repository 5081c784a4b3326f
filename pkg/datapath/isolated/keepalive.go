package isolated

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// ndpKeepalive allows the host to keep answering NDP for IPv6 VIPs, and is unrelated to the keepalives between speakers.
// The host's nftables table (nftables.Outside) blocks neighbour solicitations for the VIPs unless it has recently seen
// one of the local datagrams that keepalive sends. A rule of that table records each datagram and drops it. The drop
// makes the send fail with EPERM, which proves that the rule exists.
type ndpKeepalive struct {
	conn      *net.UDPConn
	expiresAt time.Time // when the last datagram stops allowing the host to answer NDP
}

// send allows the host to answer NDP for IPv6 VIPs for lifetime, rounded up to whole seconds. It returns an error if
// the nftables rule did not record the datagram.
func (k *ndpKeepalive) send(lifetime time.Duration) error {
	seconds := keepaliveSeconds(lifetime)
	if k.conn == nil {
		conn, err := net.ListenUDP("udp6", nil)
		if err != nil {
			return fmt.Errorf("open a socket to keep IPv6 VIPs answering: %w", err)
		}
		k.conn = conn
	}

	until := time.Now().Add(time.Duration(seconds) * time.Second)
	_, err := k.conn.WriteToUDPAddrPort([]byte{0}, netip.AddrPortFrom(KeepaliveAddr, uint16(seconds)))
	if errors.Is(err, unix.EPERM) {
		k.expiresAt = until
		return nil
	}
	if err == nil {
		err = errors.New("no nftables rule matched the datagram")
	}
	return fmt.Errorf("keep IPv6 VIPs answering: %w", err)
}

// expired reports whether the time for which this process last allowed the host to answer NDP has passed. The host may
// still be answering, because an earlier speaker may have sent a more recent keepalive datagram.
func (k *ndpKeepalive) expired() bool { return !time.Now().Before(k.expiresAt) }

func (k *ndpKeepalive) close() {
	if k.conn != nil {
		_ = k.conn.Close() // there is no buffered data
	}
}

// keepaliveSeconds rounds up and returns between 1 and MaxKeepaliveSeconds seconds.
func keepaliveSeconds(d time.Duration) int {
	return min(max(1, int((d+time.Second-1)/time.Second)), MaxKeepaliveSeconds)
}
