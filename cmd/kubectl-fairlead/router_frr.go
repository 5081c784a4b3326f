package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
)

const frrHead = `! A Linux router sends all connections of a client to one node. To spread them by port, run there:
!   sysctl -w net.ipv4.fib_multipath_hash_policy=3 net.ipv4.fib_multipath_hash_fields=0x37
!   sysctl -w net.ipv6.fib_multipath_hash_policy=3 net.ipv6.fib_multipath_hash_fields=0x37
`

// leastPaths is the most paths that every build of FRR accepts.
const leastPaths = 16

// routerConfig is the configuration of a router for one BGPPeer.
type routerConfig struct {
	peer       *v1alpha1.BGPPeer
	asn        uint32
	pools      []v1alpha1.VIPPool
	neighbours []neighbour
	// link is the router's interface to neighbours with link-local addresses.
	link string
	// paths counts the neighbours of all BGPPeers, and mixed says that their AS numbers differ.
	paths int
	mixed bool
	// running is the present configuration of the router, if it is known.
	running string
}

func groupOf(peer *v1alpha1.BGPPeer) string { return "fairlead-" + peer.Name }

// hasLinkLocal reports whether a neighbour may lack an IPv4 address on its link. The next hop of its IPv4 routes is
// then an IPv6 address (RFC 8950).
func (f routerConfig) hasLinkLocal() bool {
	return slices.ContainsFunc(f.neighbours, neighbour.isLinkLocal)
}

// frr returns the configuration in the format of FRR. Every line may be given to a router again, and then changes
// nothing.
func (f routerConfig) frr() string {
	var b strings.Builder
	group := groupOf(f.peer)
	list, lists := prefixLists(f.peer, f.pools)
	fmt.Fprintf(&b, "! BGPPeer %s: its nodes have AS number %d\n%s", f.peer.Name, f.peer.Spec.LocalASN, lists)
	if slices.ContainsFunc(f.neighbours, func(n neighbour) bool { return n.far }) {
		b.WriteString("! The nodes are not on a link of the router, so its default route may lead to them.\n" +
			"ip nht resolve-via-default\nipv6 nht resolve-via-default\n")
	}
	fmt.Fprintf(&b, "route-map %s-out deny 10\nexit\n!\nrouter bgp %d\n", group, f.asn)
	if f.mixed {
		b.WriteString(" bgp bestpath as-path multipath-relax\n")
	}
	sessions := f.sessions()
	b.WriteString(f.withoutOldSessions(sessions) + sessions)
	for _, family := range []string{"ipv4", "ipv6"} {
		fmt.Fprintf(&b, " !\n address-family %s unicast\n", family)
		// The filters come first, so that no route passes without them.
		for _, setting := range []string{"prefix-list " + list + " in", "route-map " + group + "-out out", "activate"} {
			fmt.Fprintf(&b, "  neighbor %s %s\n", group, setting)
		}
		fmt.Fprintf(&b, "  maximum-paths %d\n  maximum-paths ibgp %[1]d\n exit-address-family\n",
			max(f.paths, leastPaths))
	}
	b.WriteString("exit\n!\n" + f.withoutOldLists(list))
	return b.String()
}

// sessions returns the lines of the group and its neighbours.
func (f routerConfig) sessions() string {
	var b strings.Builder
	group, spec := groupOf(f.peer), f.peer.Spec
	line := func(format string, args ...any) { fmt.Fprintf(&b, " neighbor "+format+"\n", args...) }
	line("%s peer-group", group)
	line("%s remote-as %d", group, spec.LocalASN)
	hold := cmp.Or(spec.HoldSeconds, v1alpha1.DefaultHoldSeconds)
	line("%s timers %d %d", group, max(hold/3, 1), hold)
	if spec.BFD {
		line("%s bfd", group)
	}
	if f.hasLinkLocal() {
		line("%s capability extended-nexthop", group)
	}
	fmt.Fprintf(&b, " ! If Secret %s has a password for the BGPPeer:\n", kube.BGPSecret)
	fmt.Fprintf(&b, " ! neighbor %s password PASSWORD\n", group)
	for _, n := range f.neighbours {
		if !n.addr.IsValid() {
			fmt.Fprintf(&b, " ! node %s: its address is not known\n", n.node)
			continue
		}
		fmt.Fprintf(&b, " ! node %s\n", n.node)
		line("%s peer-group %s", n.addr, group)
		if n.far && f.asn != uint32(spec.LocalASN) {
			line("%s ebgp-multihop", n.addr)
		}
		if n.isLinkLocal() && f.link != "" {
			line("%s interface %s", n.addr, f.link)
		}
	}
	return b.String()
}

// withoutOldSessions returns the commands that remove what the router has and sessions lacks: members of
// the group, and their settings.
func (f routerConfig) withoutOldSessions(sessions string) string {
	var b strings.Builder
	ours, inside := map[string]bool{groupOf(f.peer): true}, false
	wanted := map[string]bool{}
	for line := range strings.Lines(sessions) {
		wanted[strings.TrimSpace(line)] = true
	}
	for line := range strings.Lines(f.running) {
		words := strings.Fields(line)
		if strings.HasPrefix(line, "router ") {
			inside = strings.Join(words, " ") == fmt.Sprint("router bgp ", f.asn)
		}
		if !inside || len(words) < 3 || words[0] != "neighbor" {
			continue
		}
		name, setting := words[1], words[2]
		switch {
		case setting == "peer-group" && len(words) == 4 && words[3] == groupOf(f.peer):
			ours[name] = wanted[strings.Join(words, " ")]
			if !ours[name] {
				fmt.Fprintf(&b, " no neighbor %s\n", name)
			}
		case ours[name] && (setting == "bfd" || setting == "ebgp-multihop") && len(words) <= 4 &&
			!wanted[strings.Join(words[:3], " ")] && (len(words) == 3 || words[3] == "255"):
			fmt.Fprintf(&b, " no neighbor %s %s\n", name, setting)
		}
	}
	return b.String()
}

// withoutOldLists returns the commands that remove the earlier prefix lists of the group.
func (f routerConfig) withoutOldLists(list string) string {
	earlier := regexp.MustCompile(`(?m)^ip(?:v6)? prefix-list (` + regexp.QuoteMeta(groupOf(f.peer)) +
		`(?:-[0-9a-f]{8})?) `)
	var commands []string
	for _, match := range earlier.FindAllStringSubmatch(f.running, -1) {
		if match[1] != list {
			commands = append(commands, "no "+strings.TrimSpace(match[0])+"\n")
		}
	}
	slices.Sort(commands)
	return strings.Join(slices.Compact(commands), "")
}
