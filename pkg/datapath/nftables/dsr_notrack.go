package nftables

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/model"
)

// Names of the sets of rules/dsr-notrack.nft.
const untracked4, untracked6 = "untracked4", "untracked6"

func appendUntracked(elements []element, s model.Shared) []element {
	for _, f := range s.Untracked {
		elements = append(elements, frontendElement(f, untracked4, untracked6))
	}
	return elements
}

// NATedFrontends returns the addresses and ports with TCP connections from outside the cluster that went to
// another address, and so would break without conntrack. It reads the whole conntrack table of the calling
// thread's namespace, and may run at the same time as the other methods.
func (t *Table) NATedFrontends(s model.Shared) (map[netip.AddrPort]bool, error) {
	found := map[netip.AddrPort]bool{}
	tunnelPeers := model.SetOf(s.TunnelPeers)
	err := t.deleteFlows(func(f flow) bool {
		client := f.src.Addr()
		isNode := tunnelPeers[client] || client == f.dst.Addr() // the holder's processes send from the VIP
		if f.proto == unix.IPPROTO_TCP && f.replySrc != f.dst && !found[f.dst] && !isNode &&
			!slices.ContainsFunc(s.MasqueradedNetworks, func(network netip.Prefix) bool { return network.Contains(client) }) {
			found[f.dst] = true
		}
		return false // delete none
	})
	return found, err
}

// FirewallUsesConntrack reports whether a firewall would miss untracked packets: see firewall.UsesConntrack. It
// may run at the same time as the other methods.
func (t *Table) FirewallUsesConntrack() (bool, error) {
	return firewall.UsesConntrack(t.name)
}
