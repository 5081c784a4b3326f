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

func appendUntracked(elements []setElement, s model.Shared) []setElement {
	for _, f := range s.Untracked {
		elements = append(elements, frontendElement(f, untracked4, untracked6))
	}
	return elements
}

// NATedFrontends returns the destination addresses and ports that have DNATed TCP connections from outside the cluster.
// These connections would break if their frontend skipped conntrack. It reads the whole conntrack table of the calling
// thread's namespace, and may run at the same time as the other methods.
func (t *Table) NATedFrontends(s model.Shared) (map[netip.AddrPort]bool, error) {
	found := map[netip.AddrPort]bool{}
	tunnelPeers := model.SetOf(s.TunnelPeers)
	err := t.deleteFlows(func(f flow) bool {
		client := f.src.Addr()
		// The client is a node if it is a tunnel peer, or if it uses the VIP as its source, as the holder's own
		// processes do.
		isNode := tunnelPeers[client] || client == f.dst.Addr()
		isNATedTCP := f.proto == unix.IPPROTO_TCP && f.replySrc != f.dst
		if !isNATedTCP || found[f.dst] || isNode {
			return false
		}
		if !slices.ContainsFunc(s.MasqueradedNetworks, func(network netip.Prefix) bool { return network.Contains(client) }) {
			found[f.dst] = true
		}
		return false // deleteFlows is used only to iterate, so delete nothing
	})
	return found, err
}

// FirewallUsesConntrack reports whether a firewall on this node may have rules that depend on conntrack, and so would
// not match packets that skip conntrack (see firewall.UsesConntrack). It may run at the same time as the other methods.
func (t *Table) FirewallUsesConntrack() (bool, error) {
	return firewall.UsesConntrack(t.name)
}
