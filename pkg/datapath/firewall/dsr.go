package firewall

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// LaterState is the state in conntrack of a client's packets after the SYN. With DSR it is never established, because
// the answers bypass this host.
type LaterState uint16

// The states of later packets.
const (
	LaterNew       LaterState = stateNew
	LaterUntracked LaterState = stateUntracked
)

func (s LaterState) String() string {
	if s == LaterNew {
		return "new"
	}
	return "untracked"
}

// AdmitsOnlySYN returns a chain that may admit a client's SYN, and is certain to drop its later packets. The chain is
// zero if there is none. forAll is false if the chain may trust some clients, and admit all their packets.
func (r *Ruleset) AdmitsOnlySYN(syn Packet, later LaterState) (found DropChain, forAll bool, err error) {
	// Any client is for a port that only some networks may use, and the stranger for a chain that trusts some hosts.
	for _, client := range []netip.Addr{{}, Stranger(syn.To.Addr)} {
		isAnyClient := !client.IsValid()
		syn.client = client
		ack := syn
		ack.later = later
		for _, chain := range r.filterChains {
			if !syn.traverses(chain) || chain.precedesConntrack() {
				continue
			}
			first := r.evaluateBaseChain(chain, syn)
			isAdmitted := first&dropped == 0 || (first != dropped && isAnyClient)
			if isAdmitted && r.dropsLater(chain, ack) {
				return chain.dropChain(), isAnyClient, r.err
			}
		}
	}
	return DropChain{}, false, r.err
}

// dropsLater reports whether a chain is certain to drop a later packet. Many sites with DSR exempt their VIPs from
// conntrack, and a rule against new packets does no harm there.
func (r *Ruleset) dropsLater(chain chainInfo, ack Packet) bool {
	if r.evaluateBaseChain(chain, ack) != dropped {
		return false
	}
	if !r.mayUntrack(ack) {
		return true
	}
	ack.later = LaterUntracked
	return r.evaluateBaseChain(chain, ack) == dropped
}

// mayUntrack reports whether a rule may exempt a packet from conntrack.
func (r *Ruleset) mayUntrack(packet Packet) bool {
	t := &traversal{ruleset: r, packet: packet}
	for _, chain := range r.filterChains {
		if packet.traverses(chain) && chain.precedesConntrack() {
			t.evaluateChain(chain.chainID, false, 0)
		}
	}
	return t.metNotrack
}

// precedesConntrack reports whether the chain may see packets before they have a state.
func (c chainInfo) precedesConntrack() bool {
	return c.hook == unix.NF_INET_PRE_ROUTING && c.priority <= conntrackPriority
}

// AcceptWithoutSYN returns the command that lets the chain accept the later packets to a VIP, in either state.
func (d DropChain) AcceptWithoutSYN(vip netip.Addr) string {
	program := iptablesPrograms[d.Family]
	if program != "" && (d.Chain == "INPUT" || d.Chain == "PREROUTING") {
		if d.Table != "filter" {
			program += " -t " + d.Table
		}
		return fmt.Sprintf("%s -I %s -d %s -p tcp ! --syn -j ACCEPT", program, d.Chain, vip)
	}
	header := "ip"
	if vip.Is6() {
		header = "ip6"
	}
	return fmt.Sprintf("nft 'insert rule %s %s %s %s daddr %s tcp flags & syn == 0 accept'", d.Family, d.Table, d.Chain, header, vip)
}
