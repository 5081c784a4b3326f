package firewall

import (
	"fmt"
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"
)

// LaterState is the conntrack state of the packets that a client sends after its SYN. With DSR the state is never
// "established", because the replies bypass this host.
type LaterState uint16

// The conntrack states that a DSR client's packets can have after the SYN.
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

// AdmitsOnlySYN returns a chain that may accept a client's SYN but certainly drops its later packets, which breaks DSR.
// It returns the zero DropChain if there is none. forAll is false if the chain may accept all packets of some trusted
// clients.
func (r *Ruleset) AdmitsOnlySYN(syn Packet, later LaterState) (found DropChain, forAll bool, err error) {
	// Evaluate the rules for two clients. The first has an unknown address (the zero value), and reveals chains that
	// open the port only to some subnets. The second has an address that no rule mentions (see the function Stranger).
	// It reveals chains that accept everything from some trusted hosts, but drop the later packets of other clients.
	for _, client := range []netip.Addr{{}, Stranger(syn.To.Addr)} {
		isAnyClient := !client.IsValid()
		syn.client = client
		ack := syn
		ack.stateAfterSYN = later

		for _, chain := range r.filterChains {
			if !syn.traverses(chain) || chain.precedesConntrack() {
				continue
			}
			first := r.evaluateBaseChain(chain, syn)
			isAdmitted := first&dropped == 0 || (first != dropped && isAnyClient)
			if isAdmitted && r.dropsAfterSYN(chain, ack) {
				return chain.toDropChain(), isAnyClient, r.err
			}
		}
	}
	return DropChain{}, false, r.err
}

// dropsAfterSYN reports whether a chain certainly drops a client's packets after the SYN. Many sites with DSR exempt their
// VIPs from conntrack. So if a notrack rule may match the packet, the result is true only if the chain also drops it in
// the state untracked.
func (r *Ruleset) dropsAfterSYN(chain chainInfo, ack Packet) bool {
	if r.evaluateBaseChain(chain, ack) != dropped {
		return false
	}
	if !r.mayUntrack(ack) {
		return true
	}
	ack.stateAfterSYN = LaterUntracked
	return r.evaluateBaseChain(chain, ack) == dropped
}

// mayUntrack reports whether a rule may exempt a packet from conntrack.
func (r *Ruleset) mayUntrack(packet Packet) bool {
	t := &chainTraversal{ruleset: r, packet: packet}
	for _, chain := range r.filterChains {
		if packet.traverses(chain) && chain.precedesConntrack() {
			t.evaluateChain(chain.chainID, false, 0)
		}
	}
	return t.mayBeUntracked
}

// precedesConntrack reports whether the chain may run before conntrack has assigned a state to the packet.
func (c chainInfo) precedesConntrack() bool {
	return c.hook == unix.NF_INET_PRE_ROUTING && c.priority <= conntrackPriority
}

// AcceptWithoutSYN returns the command that makes the chain accept the packets that follow a client's SYN, whether their
// conntrack state is new or untracked.
func (d DropChain) AcceptWithoutSYN(syn Packet) string {
	var inNFT, inIptables string
	if syn.Exposed {
		inNFT = " tcp dport " + syn.portsInInputHook()
		inIptables = " --dport " + strings.Replace(syn.portsInInputHook(), "-", ":", 1)
	}

	vip := syn.To.Addr
	program := iptablesPrograms[d.Family]
	if program != "" && (d.Chain == "INPUT" || d.Chain == "PREROUTING") {
		if d.Table != "filter" {
			program += " -t " + d.Table
		}
		return fmt.Sprintf("%s -I %s -d %s -p tcp%s ! --syn -j ACCEPT", program, d.Chain, vip, inIptables)
	}
	return fmt.Sprintf("nft 'insert rule %s %s %s %s daddr %s%s tcp flags & syn == 0 accept'", d.Family, d.Table, d.Chain, ipHeader(vip.Is6()), vip, inNFT)
}
