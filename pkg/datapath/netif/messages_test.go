package netif

import (
	"net/netip"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

func TestAProbeOfARouterHasTheVersionOfItsAddresses(t *testing.T) {
	for version, text := range map[byte]string{4: "192.0.2.1", 6: "2001:db8::1"} {
		addr := netip.MustParseAddr(text)
		if packet, _ := routeProbePacket(addr, addr.Next()); packet[0]>>4 != version {
			t.Errorf("the probe from %s has version %d", addr, packet[0]>>4)
		}
	}
}

func TestOtherMessagesTurnNoReversePathFilterStrict(t *testing.T) {
	for _, kind := range []netlink.HeaderType{unix.RTM_NEWNETCONF, unix.RTM_NEWLINK} {
		if enablesStrictRPFilter(netlink.Message{Header: netlink.Header{Type: kind}, Data: []byte{0}}) {
			t.Errorf("a short message of type %d counts", kind)
		}
	}
}
