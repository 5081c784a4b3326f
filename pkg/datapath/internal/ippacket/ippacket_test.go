package ippacket

import (
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestCarriesAreAddedBack(t *testing.T) {
	if got := checksum([]byte{0x00, 0x01, 0xf2, 0x03, 0xf4, 0xf5, 0xf6, 0xf7}); got != 0x220d {
		t.Errorf("the checksum is %#x, want 0x220d", got)
	}
}

func TestEveryDatagramHasAValidChecksum(t *testing.T) {
	from, to := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for port := range 1 << 16 { // one of the ports makes the sum 0
		packet := New(from, to, unix.IPPROTO_UDP, 1, []byte{byte(port >> 8), byte(port), 0, 53, 0, 9, 0, 0, 'x'})
		header, udp := packet[:IPv4HeaderLen], packet[IPv4HeaderLen:]
		if checksum(header) != 0 || checksum(slices.Concat(header[12:], []byte{0, unix.IPPROTO_UDP, 0, 9}, udp)) != 0 || be.Uint16(udp[6:]) == 0 {
			t.Fatalf("a checksum is wrong or missing in % x", packet)
		}
	}
}

func TestEncapsulationKeepsTheIPFamily(t *testing.T) {
	const protocol, nextHeader = 9, 6
	node4, node6 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	if got := Encapsulate(node4, node4.Next(), 1, nil)[protocol]; got != unix.IPPROTO_IPIP {
		t.Errorf("IPv4 has the protocol %d", got)
	}
	if got := Encapsulate(node6, node6.Next(), 1, nil)[nextHeader]; got != unix.IPPROTO_IPV6 {
		t.Errorf("IPv6 has the next header %d", got)
	}
}

func TestParseSegment(t *testing.T) {
	for from, to := range map[string]string{"192.0.2.1:1": "192.0.2.2:80", "[2001:db8::1]:1": "[2001:db8::2]:80"} {
		want := Segment{From: netip.MustParseAddrPort(from), To: netip.MustParseAddrPort(to), Seq: 7, Ack: 9, Flags: SYN, Window: 1024}
		packet := want.Packet()
		if got := ParseSegment(packet); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := ParseSegment(packet[:len(packet)-5]); got != (Segment{}) {
			t.Errorf("a truncated packet gives %+v", got)
		}
	}
}
