package leaseless

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

const (
	// pings is the number of packets in a ping, and pingEvery is the time between two of them. A
	// host on the LAN answers within a millisecond.
	pings     = 4
	pingEvery = 200 * time.Millisecond
	// The numbers of ICMP and ICMPv6 (IANA protocol numbers).
	icmpProtocol, icmpv6Protocol = 1, 58
)

// Ping reports whether a host answers pings to an address. The kernel of the host answers, so the
// programs on the host do not matter. Ping needs CAP_NET_RAW.
func Ping(ctx context.Context, addr netip.Addr) (answered bool, err error) {
	network, protocol := "ip4:icmp", icmpProtocol
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if addr.Is6() {
		network, protocol = "ip6:ipv6-icmp", icmpv6Protocol
		request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	conn, err := icmp.ListenPacket(network, "")
	if err != nil {
		return false, fmt.Errorf("ping %s (needs CAP_NET_RAW): %w", addr, err)
	}
	defer func() { _ = conn.Close() }() // there is no buffered data
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(0, 0)) })()
	echo := icmp.Echo{ID: rand.IntN(1 << 16)}
	for ; echo.Seq < pings && ctx.Err() == nil; echo.Seq++ {
		packet, err := (&icmp.Message{Type: request, Body: &echo}).Marshal(nil)
		if err != nil {
			return false, fmt.Errorf("ping %s: %w", addr, err)
		}
		if _, err := conn.WriteTo(packet, &net.IPAddr{IP: addr.AsSlice()}); err != nil {
			return false, fmt.Errorf("ping %s: %w", addr, err)
		}
		if err := conn.SetReadDeadline(time.Now().Add(pingEvery)); err != nil {
			return false, fmt.Errorf("ping %s: %w", addr, err)
		}
		answered, err := readReply(conn, addr, protocol, reply, echo.ID)
		if answered || !errors.Is(err, os.ErrDeadlineExceeded) {
			return answered, err
		}
	}
	return false, ctx.Err()
}

// readReply reads until a reply from an address arrives. The socket also gets all other ICMP
// messages to this host.
func readReply(
	conn *icmp.PacketConn, addr netip.Addr, protocol int, reply icmp.Type, id int,
) (bool, error) {
	data := make([]byte, 1500)
	for {
		size, from, err := conn.ReadFrom(data)
		if err != nil {
			return false, err
		}
		message, err := icmp.ParseMessage(protocol, data[:size])
		if err != nil || message.Type != reply {
			continue
		}
		sender, ok := from.(*net.IPAddr)
		echo, isEcho := message.Body.(*icmp.Echo)
		if ok && isEcho && echo.ID == id && sender.IP.Equal(addr.AsSlice()) {
			return true, nil
		}
	}
}
