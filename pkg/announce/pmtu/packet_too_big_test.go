package pmtu

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// wire is a fake socket from which prepared ICMP errors can be read.
type wire struct {
	net.PacketConn
	from     string
	messages [][]byte
	sentTo   []string
	pause    time.Duration // before each message
}

func (w *wire) ReadFrom(buffer []byte) (int, net.Addr, error) {
	if len(w.messages) == 0 {
		return 0, nil, net.ErrClosed
	}
	time.Sleep(w.pause)
	size := copy(buffer, w.messages[0])
	w.messages = w.messages[1:]
	return size, &net.IPAddr{IP: net.ParseIP(w.from)}, nil
}

func (w *wire) WriteTo(message []byte, to net.Addr) (int, error) {
	w.sentTo = append(w.sentTo, to.String())
	return len(message), nil
}

// twoOthers are two nodes that announce 198.51.100.1.
type twoOthers struct{}

func (twoOthers) IsNode(addr netip.Addr) bool { return addr.String() == "10.0.0.2" }

func (twoOthers) Announcers(vip netip.Addr) []netip.Addr {
	if vip.String() != "198.51.100.1" {
		return nil
	}
	return []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")}
}

// tooBig returns an ICMP error about a packet from 198.51.100.host to the given port of a client.
func tooBig(host byte, port int) []byte {
	return []byte{
		3, 4, 0, 0, 0, 0, 5, 120,
		0x45, 0, 5, 220, 0, 0, 0x40, 0, 64, 6, 0, 0, 198, 51, 100, host, 192, 0, 2, 1,
		0, 80, byte(port >> 8), byte(port), 0, 0, 0, 0,
	}
}

func TestErrorsArePassedOnOnceAndAtABoundedRate(t *testing.T) {
	var flood [][]byte
	for port := range 20000 {
		flood = append(flood, tooBig(1, port))
	}
	for name, test := range map[string]struct {
		wire
		want int
	}{
		"from a router":       {wire{from: "10.0.0.254", messages: flood[:2]}, 4},
		"of one connection":   {wire{from: "10.0.0.254", messages: slices.Repeat(flood[:1], 10)}, 2},
		"again after a while": {wire{from: "10.0.0.254", messages: slices.Repeat(flood[:1], 3), pause: 2 * repeatAfter}, 6},
		"from another node":   {wire{from: "10.0.0.2", messages: flood[:2]}, 0},
		"of another address":  {wire{from: "10.0.0.254", messages: [][]byte{tooBig(2, 1)}}, 0},
		"cut off":             {wire{from: "10.0.0.254", messages: [][]byte{flood[0][:30], {}}}, 0},
		"a flood":             {wire{from: "10.0.0.254", messages: flood}, 5 * packetsPerSecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			relay := New()
			relay.Set(twoOthers{})
			relay.forwardErrors(&test.wire)
			if len(test.sentTo) != test.want {
				t.Errorf("%s: %d packets were sent, want %d", name, len(test.sentTo), test.want)
			}
		})
	}
}
