package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// DropChain is a chain of another program that drops or rejects a packet unless a rule of the chain accepts the packet.
// Fairlead's rules cannot override the chain, because a packet passes a netfilter hook only if every base chain of that
// hook accepts it.
type DropChain struct {
	Family, Table, Chain string
	rawRules             string // the raw netlink expressions of all rules of the chain, for the method Names
}

func (d DropChain) String() string {
	return fmt.Sprintf("table %s %s, chain %s", d.Family, d.Table, d.Chain)
}

// Names reports whether any rule of the chain mentions the interface link by name.
func (d DropChain) Names(link string) bool { return strings.Contains(d.rawRules, link+"\x00") }

// AcceptVIPs returns the remedy for a chain of the input hook that drops packets by default. exposed has the VIPs whose
// ports are all open, as far as they are known. Only the firewall protects the host's other servers at such a VIP.
func (d DropChain) AcceptVIPs(exposed ...netip.Addr) string {
	for _, vip := range exposed {
		if d.Family == "inet" || d.Family == ipHeader(vip.Is6()) {
			return fmt.Sprintf("all ports of VIP %s are open, so allow only the ports that clients use. For each of them that the firewall blocks, run ", vip) +
				d.acceptCommands(opening{destination: vip.String(), is6: vip.Is6(), protocol: "tcp", ports: "PORT"}) +
				". Replace PORT, and replace tcp with udp if needed. Do the same for other VIPs"
		}
	}

	return allowVIPs + d.acceptCommands(opening{destination: "NETWORK", is6: d.Family == "ip6", otherFamily: " (or family=ipv6)"}) +
		". Replace NETWORK with a VIP, or with a CIDR that contains only VIPs. For any other address of this machine, " +
		"and for a VIP whose ports are all open, the rule would expose all ports"
}

// Accept returns the remedy for a chain of the input hook that drops a packet.
func (d DropChain) Accept(p Packet) string {
	rule := opening{destination: p.To.Addr.String(), is6: p.To.Addr.Is6()}
	if !p.Exposed {
		return allowVIPs + d.acceptCommands(rule)
	}

	rule.protocol = strings.ToLower(string(p.To.Proto))
	rule.ports = p.portsInInputHook()
	return "allow this port in that chain. Run " + d.acceptCommands(rule)
}

const allowVIPs = "allow packets to the VIPs in that chain (Fairlead itself closes the unused ports). Run "

// opening describes the packets that a new rule accepts.
type opening struct {
	destination string
	is6         bool
	otherFamily string // follows the command of firewalld
	// protocol and ports are empty for all packets to the destination. A range is written as 100-200.
	protocol, ports string
}

// acceptCommands returns the commands that add a rule to the chain.
func (d DropChain) acceptCommands(rule opening) string {
	var inNFT, inUFW, inFirewalld string
	if rule.ports != "" {
		inNFT = fmt.Sprintf(" %s dport %s", rule.protocol, rule.ports)
		inUFW = fmt.Sprintf(" port %s proto %s", strings.Replace(rule.ports, "-", ":", 1), rule.protocol)
		inFirewalld = fmt.Sprintf(" port port=%s protocol=%s", rule.ports, rule.protocol)
	}

	if d.Table == "firewalld" {
		family := "ipv4"
		if rule.is6 {
			family = "ipv6"
		}
		return fmt.Sprintf("firewall-cmd --permanent --add-rich-rule='rule family=%s destination address=%s%s accept'%s, and then "+
			"firewall-cmd --reload", family, rule.destination, inFirewalld, rule.otherFamily)
	}
	return fmt.Sprintf("nft insert rule %s %s %s %s daddr %s%s accept, and add the same rule to the firewall's permanent "+
		"configuration (with ufw, run ufw allow to %[5]s%[7]s)", d.Family, d.Table, d.Chain, ipHeader(rule.is6), rule.destination, inNFT, inUFW)
}

// AcceptAnswers returns the remedy for a chain of the forward hook that drops answers of backends. If pod is valid,
// the remedy also covers the other direction, because connections to a pod on another node are forwarded there.
func (d DropChain) AcceptAnswers(pod netip.Addr) string {
	command := fmt.Sprintf("nft insert rule %s %s %s ct state established,related accept", d.Family, d.Table, d.Chain)
	toPods := fmt.Sprintf("nft add rule %s %s %s %s daddr POD_CIDR accept", d.Family, d.Table, d.Chain, ipHeader(pod.Is6()))
	program := iptablesPrograms[d.Family]
	if program != "" && d.Chain == "FORWARD" {
		command = program + " -I FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
		toPods = program + " -A FORWARD -d POD_CIDR -j ACCEPT"
	}
	if pod.IsValid() {
		return fmt.Sprintf("allow both directions in that chain. Run %s; %s. Replace POD_CIDR with the cluster's pod subnet, which contains %s. "+
			"If the chain ends with a rule that drops everything, put the second rule before it. "+
			"Add both rules to the firewall's permanent configuration", command, toPods, pod)
	}
	return "allow established connections in that chain. Run " + command + ", and add the same rule to the firewall's permanent " +
		"configuration"
}

// ipHeader returns the name of an IP header in nft.
func ipHeader(is6 bool) string {
	if is6 {
		return "ip6"
	}
	return "ip"
}

// iptablesPrograms has the program that manages the tables of each family.
var iptablesPrograms = map[string]string{"ip": "iptables", "ip6": "ip6tables"}

var hooks = map[string]uint64{"input": unix.NF_INET_LOCAL_IN, "forward": unix.NF_INET_FORWARD}

// DropChains returns the chains of a hook (forward or input) that have the policy drop, or whose last
// rule drops or rejects all packets.
func DropChains(_ context.Context, hook string) (found []DropChain, err error) {
	conn, err := nfnetlink.Dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	chains, err := listChains(conn)
	if err != nil {
		return nil, err
	}

	for _, chain := range chains {
		if !chain.isBase || chain.hook != hooks[hook] {
			continue
		}
		d := chain.toDropChain()
		var allRules, lastRule []byte
		err := eachRule(conn, chain.chainID, func(rule []byte) {
			lastRule = rule
			allRules = append(allRules, nfnetlink.Attribute(rule, unix.NFTA_RULE_EXPRESSIONS)...)
		})
		if err != nil {
			return nil, fmt.Errorf("list %s of nftables: %w", d, err)
		}

		d.rawRules = string(allRules)
		if chain.policyDrop || dropsAll(nfnetlink.Expressions(lastRule)) {
			found = append(found, d)
		}
	}
	return found, nil
}
