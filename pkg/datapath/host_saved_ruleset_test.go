package datapath_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// savedRuleset returns the output of "nft list ruleset" on a holder whose VIPs use every feature that drops or
// translates packets.
func savedRuleset(t *testing.T) string {
	n := buildHost(t)
	state := n.state()
	state.UsesRelay, state.Uplinks = true, []string{"eth0"}
	for _, vip := range state.VIPs {
		tcp, udp := vip.VirtualServices[0].Frontend, vip.VirtualServices[1].Frontend
		nobody := model.NetworksOf([]netip.Prefix{netip.PrefixFrom(vip.Addr.Next(), vip.Addr.BitLen())}, vip.Addr.Is4())
		vip.Relayed = []model.Relayed{{Frontend: tcp, ProxyProtocol: 1}}
		vip.SourceRanges, vip.DeniedLocally = []model.SourceRanges{{Frontend: udp, Networks: nobody}}, []model.Frontend{udp}
	}
	n.node.apply(state)
	return run(t, n.holder, "", "nft", "list", "ruleset")
}

// serveVIPs gives a host the VIPs as its only addresses, so that its UDP replies have a VIP as the source.
func serveVIPs(t *testing.T, host *netnstest.Space, name string) {
	run(t, host, "", "ip", "address", "flush", "dev", "eth0", "scope", "global")
	host.Address("eth0", vips[0]+"/24", vips[1]+"/64")
	host.Serve(80, name)
}

// A host boots with a ruleset that it saved long ago. No speaker has started yet.
func TestKernelASavedTableHarmsNothing(t *testing.T) {
	saved := savedRuleset(t)
	boot := func(t *testing.T) *network {
		n := newNetwork(t)
		run(t, n.holder, saved, "nft", "-f", "-")
		return n
	}
	t.Run("another host has the addresses", func(t *testing.T) {
		n := boot(t)
		serveVIPs(t, n.backends[0], "elsewhere")
		for _, vip := range vips {
			n.wantAnswer("the host", n.holder, vip, "elsewhere")
		}
	})
	t.Run("another program of the host has the addresses", func(t *testing.T) {
		n := boot(t)
		n.holder.Address("eth0", vips[0]+"/24", vips[1]+"/64")
		n.holder.Serve(22, "sshd")
		for _, vip := range vips {
			if name, _, err := n.client.Ask("tcp", "", vip, 22); name != "sshd" {
				t.Errorf("port 22 of %s: %q answers, error %v", vip, name, err)
			}
		}
		n.holder.Do(func() error { return netnstest.Sysctl("net/ipv4/ip_forward", "1") })
		n.holder.Do(func() error { return netnstest.Sysctl("net/ipv6/conf/all/forwarding", "1") })
		n.addHostPorts()
		for _, vip := range vips {
			n.wantAnswer("the client", n.client, vip, "stranger")
			n.wantAnswer("the host", n.holder, vip, "stranger")
		}
		run(t, n.holder, "", "ipvsadm", "-A", "-t", vips[0]+":443", "-s", "rr")
		n.node.apply(model.NodeState{})
		left := run(t, n.holder, "", "sh", "-c", "ipvsadm -Ln; nft list table inet fairlead")
		if strings.Count(left, vips[0]) != 1 || !strings.Contains(left, vips[0]+":443") {
			t.Errorf("the speaker must empty the table, and leave the other program's service:\n%s", left)
		}
	})
}

// VXLAN and UDP-encapsulated IPsec send datagrams without a checksum, so a standby's rules must not corrupt them.
func TestKernelAStandbySendsDatagramsWithoutAChecksum(t *testing.T) {
	netnstest.Require(t)
	n := newNetwork(t)
	serveVIPs(t, n.backends[0], "elsewhere")
	n.unheldVIPs = model.Closed(netip.MustParseAddr(vips[0]))
	n.apply()
	askWithoutChecksum(t, n.holder, vips[0])
}
