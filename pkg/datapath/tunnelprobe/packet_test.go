package tunnelprobe

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAProbeIsEncapsulatedWithTheProtocolOfItsFamily(t *testing.T) {
	const protocol, nextHeader = 9, 6 // offsets in the headers
	node4, node6 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	if got := encapsulate(node4, node4.Next(), nil)[protocol]; got != unix.IPPROTO_IPIP {
		t.Errorf("IPv4 has protocol %d, want IPIP", got)
	}
	if got := encapsulate(node6, node6.Next(), nil)[nextHeader]; got != unix.IPPROTO_IPV6 {
		t.Errorf("IPv6 has next header %d, want IPv6", got)
	}
}

func TestAllFragmentsButTheLastAnnounceMore(t *testing.T) {
	all := splitIntoFragments(make([]byte, ipv6Header+2*fragmentData+1), 1)
	for i, fragment := range all {
		if more := fragment[ipv6Header+3]&1 == 1; more != (i < 2) || len(all) != 3 {
			t.Errorf("fragment %d of %d announces more: %v", i+1, len(all), more)
		}
	}
}
