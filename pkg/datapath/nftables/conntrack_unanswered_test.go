package nftables

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyUnansweredConnectionsThatNeedNoEntryAreForgotten(t *testing.T) {
	at := netip.MustParseAddrPort
	vip, client, node := at("192.0.2.100:80"), at("198.51.100.1:40000"), at("192.0.2.1:40000")
	dead, living, other := at("10.244.2.2:8080"), at("10.244.3.2:8080"), at("192.0.2.100:443")
	matches := matchDeadBackends([]model.DeadBackend{{
		Frontend: model.Frontend{Addr: vip.Addr(), Port: vip.Port(), Proto: model.TCP}, Backend: dead,
	}})
	const sent, established = nl.TCP_CONNTRACK_SYN_SENT, nl.TCP_CONNTRACK_ESTABLISHED
	for name, test := range map[string]struct {
		dst, replySrc, replyDst netip.AddrPort
		state                   uint8
		want                    bool
	}{
		"through a tunnel":               {vip, vip, client, sent, true},
		"to the dead backend":            {vip, dead, node, sent, true},
		"established to the dead one":    {vip, dead, node, established, false},
		"to a living backend":            {vip, living, node, sent, false},
		"with SNAT to another holder":    {vip, vip, node, sent, false},
		"through another frontend's DSR": {other, other, client, sent, false},
	} {
		entry := flow{unix.IPPROTO_TCP, client, test.dst, test.replySrc, test.replyDst, test.state, 0, 0, 0, 0, false}
		if got := matches(entry); got != test.want {
			t.Errorf("%s: forgotten: %t, want %t", name, got, test.want)
		}
	}
}
