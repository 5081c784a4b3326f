package nftables

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Dropper is a chain of another program that drops or rejects a packet unless a rule of the chain
// accepts the packet. Fairlead's rules cannot override the chain, because a packet needs the approval
// of every chain of a hook.
type Dropper struct {
	Family, Table, Chain string
	rules                string // the attributes of all rules
}

func (d Dropper) String() string {
	return fmt.Sprintf("table %s %s, chain %s", d.Family, d.Table, d.Chain)
}

// Names reports whether a rule of the chain names the interface.
func (d Dropper) Names(link string) bool { return strings.Contains(d.rules, link+"\x00") }

// AcceptVIPs returns the remedy for a chain of the input hook that drops packets to VIPs.
func (d Dropper) AcceptVIPs() string {
	const what = "let the chain accept packets to the VIPs (Fairlead closes all other ports): "
	if d.Table == "firewalld" {
		return what + "firewall-cmd --permanent --add-rich-rule='rule family=ipv4 destination address=NETWORK " +
			"accept' (or family=ipv6), and firewall-cmd --reload"
	}
	address := "ip"
	if d.Family == "ip6" {
		address = "ip6"
	}
	return fmt.Sprintf(what+"nft insert rule %s %s %s %s daddr NETWORK accept, and add the same rule to the "+
		"configuration of the firewall (ufw allow to NETWORK)", d.Family, d.Table, d.Chain, address)
}

// AcceptAnswers returns the remedy for a chain of the forward hook that drops answers of backends.
func (d Dropper) AcceptAnswers() string {
	command := fmt.Sprintf("nft insert rule %s %s %s ct state established,related accept", d.Family, d.Table, d.Chain)
	if program := map[string]string{"ip": "iptables", "ip6": "ip6tables"}[d.Family]; program != "" && d.Chain == "FORWARD" {
		command = program + " -I FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
	}
	return "let the chain accept established connections: " + command + ", and add the same rule to the " +
		"configuration of the firewall"
}

// Exists reports whether the calling thread's network namespace has the table inet NAME. The default
// name is DefaultTable.
func Exists(_ context.Context, name string) (bool, error) {
	k, err := openKernel(cmp.Or(name, DefaultTable))
	if err != nil {
		return false, err
	}
	defer k.close()
	shape, err := k.shape()
	return shape != nil, err
}

var hooks = map[string]uint64{"input": unix.NF_INET_LOCAL_IN, "forward": unix.NF_INET_FORWARD}

// Droppers returns the chains of a hook (forward or input) that have the policy drop, or whose last
// rule drops or rejects all packets, in the calling thread's network namespace. The result lacks chains
// of iptables-legacy.
func Droppers(_ context.Context, hook string) (droppers []Dropper, err error) {
	k, err := openKernel("")
	if err != nil {
		return nil, err
	}
	defer k.close()
	for _, family := range []struct {
		name   string
		number byte
	}{{"inet", unix.NFPROTO_INET}, {"ip", unix.NFPROTO_IPV4}, {"ip6", unix.NFPROTO_IPV6}} {
		var chains [][]byte
		if err := k.query(unix.NFT_MSG_GETCHAIN, family.number, netlink.Dump, func(chain []byte) {
			number := attribute(chain, unix.NFTA_CHAIN_HOOK, unix.NFTA_HOOK_HOOKNUM)
			if number != nil && numberOf(number) == hooks[hook] {
				chains = append(chains, chain)
			}
		}); err != nil {
			return nil, fmt.Errorf("list the chains of nftables: %w", err)
		}
		for _, chain := range chains {
			d := Dropper{Family: family.name, Table: textOf(attribute(chain, unix.NFTA_CHAIN_TABLE)),
				Chain: textOf(attribute(chain, unix.NFTA_CHAIN_NAME))}
			var rules, last []byte
			if err := k.query(unix.NFT_MSG_GETRULE, family.number, netlink.Dump, func(rule []byte) {
				last = attribute(rule, unix.NFTA_RULE_EXPRESSIONS)
				rules = append(rules, last...)
			}, text{unix.NFTA_RULE_TABLE, d.Table}, text{unix.NFTA_RULE_CHAIN, d.Chain}); err != nil {
				return nil, fmt.Errorf("list %s of nftables: %w", d, err)
			}
			d.rules = string(rules)
			if isDrop(attribute(chain, unix.NFTA_CHAIN_POLICY)) || refusesAll(last) {
				droppers = append(droppers, d)
			}
		}
	}
	return droppers, nil
}

// isDrop reports whether a verdict is NF_DROP.
func isDrop(verdict []byte) bool { return verdict != nil && numberOf(verdict) == 0 }

// refusesAll reports whether the expressions of a rule drop or reject without a condition.
func refusesAll(expressions []byte) (refuses bool) {
	conditional := false
	eachAttribute(expressions, func(_ uint16, expression []byte) {
		data := attribute(expression, unix.NFTA_EXPR_DATA)
		switch textOf(attribute(expression, unix.NFTA_EXPR_NAME)) {
		case "counter", "log":
		case "reject":
			refuses = true
		case "target": // of iptables
			refuses = textOf(attribute(data, unix.NFTA_TARGET_NAME)) == "REJECT"
		case "match":
			conditional = conditional || textOf(attribute(data, unix.NFTA_MATCH_NAME)) != "comment"
		case "immediate":
			refuses = isDrop(attribute(data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT,
				unix.NFTA_VERDICT_CODE))
		default:
			conditional = true
		}
	})
	return refuses && !conditional
}
