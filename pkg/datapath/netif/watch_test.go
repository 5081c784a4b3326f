package netif

import (
	"math"
	"net/netip"
	"testing"

	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyAdditionsLookLikeOwnWork(t *testing.T) {
	link := func(kind netlink.HeaderType, name string, flags, change uint32) netlink.Message {
		header := nl.NewIfInfomsg(unix.AF_UNSPEC)
		header.Flags, header.Change = flags, change
		return netlink.Message{Header: netlink.Header{Type: kind},
			Data: append(header.Serialize(), nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated(name)).Serialize()...)}
	}
	addr := func(kind netlink.HeaderType, a netip.Addr) netlink.Message {
		return netlink.Message{Header: netlink.Header{Type: kind}, Data: append(
			nl.NewIfAddrmsg(addressFamily(a)).Serialize(), nl.NewRtAttr(unix.IFA_ADDRESS, a.AsSlice()).Serialize()...)}
	}
	rule := func(origin byte) netlink.Message {
		return netlink.Message{Header: netlink.Header{Type: unix.RTM_NEWRULE}, Data: append(
			nl.NewRtMsg().Serialize(), nl.NewRtAttr(unix.FRA_PROTOCOL, []byte{origin}).Serialize()...)}
	}
	for name, c := range map[string]struct {
		message netlink.Message
		own     bool
	}{
		"the loop comes":              {link(unix.RTM_NEWLINK, model.LoopIn, 0, math.MaxUint32), true},
		"a tunnel device comes up":    {link(unix.RTM_NEWLINK, "tunl0", unix.IFF_UP, unix.IFF_UP), true},
		"a placeholder comes":         {addr(unix.RTM_NEWADDR, placeholder), true},
		"a rule comes":                {rule(unix.RTPROT_KERNEL), true},
		"another program adds a rule": {rule(unix.RTPROT_UNSPEC), false},
		"the loop goes":               {link(unix.RTM_DELLINK, model.LoopIn, 0, math.MaxUint32), false},
		"a tunnel device goes down":   {link(unix.RTM_NEWLINK, "tunl0", 0, unix.IFF_UP), false},
		"a placeholder goes":          {addr(unix.RTM_DELADDR, placeholder), false},
		"a rule goes":                 {netlink.Message{Header: netlink.Header{Type: unix.RTM_DELRULE}}, false},
		"the link of a pod comes":     {link(unix.RTM_NEWLINK, "veth1234", 0, math.MaxUint32), false},
		"another address comes":       {addr(unix.RTM_NEWADDR, netip.MustParseAddr("10.244.1.0")), false},
		"a message is cut short":      {netlink.Message{Header: netlink.Header{Type: unix.RTM_NEWLINK}}, false},
	} {
		if own := looksLikeOwnChange(c.message); own != c.own {
			t.Errorf("%s: looks like own work: %v", name, own)
		}
	}
}
