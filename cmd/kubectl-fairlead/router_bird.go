package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
)

// birdHead names what a router may have only once, and so must be in its own file.
func birdHead(paths int) string {
	return fmt.Sprintf(`# Include this file in bird.conf. That file also needs these protocols, or their settings in its own:
#   protocol device {}
#   protocol direct { ipv4; ipv6; }
#   protocol kernel { ipv4 { import all; export where source = RTS_BGP; }; learn; merge paths on limit %d; }
#   protocol kernel { ipv6 { import all; export where source = RTS_BGP; }; learn; merge paths on limit %[1]d; }
#   protocol bfd {} # if a BGPPeer has bfd
`, min(max(paths, leastPaths), birdPathsMost)) + strings.ReplaceAll(frrHead, "!", "#")
}

// The limits of BIRD 2 for the next hops of a route, and for the length of a name.
const (
	birdPathsMost = 255
	birdNameMost  = 64
)

// birdName quotes a name, so that it may have dots, colons and hyphens. A long name ends with its hash.
func birdName(name string) string {
	if len(name) > birdNameMost {
		sum := sha256.Sum256([]byte(name))
		name = fmt.Sprintf("%s-%x", name[:birdNameMost-9], sum[:4])
	}
	return "'" + name + "'"
}

// bird returns the configuration in the format of BIRD 2: a template, and a protocol for each neighbour.
func (f routerConfig) bird() string {
	var b strings.Builder
	group := groupOf(f.peer)
	b.WriteString(f.birdTemplate())
	printed := map[netip.Addr]bool{}
	for _, n := range f.neighbours {
		if !n.addr.IsValid() {
			fmt.Fprintf(&b, "# node %s: its address is not known\n", n.node)
			continue
		}
		if printed[n.addr] {
			continue
		}
		printed[n.addr] = true
		fmt.Fprintf(&b, "protocol bgp %s from %s { description %q; neighbor %s as %d; %s; }\n",
			birdName(group+"-"+n.addr.String()), birdName(group), "node "+n.node, n.addr, f.peer.Spec.LocalASN, f.birdWay(n))
	}
	return b.String()
}

// birdWay returns the settings by which the router reaches a neighbour. For BFD over several hops BIRD must be told
// its own address.
func (f routerConfig) birdWay(n neighbour) string {
	switch {
	case n.isLinkLocal() && f.link != "":
		return fmt.Sprintf("direct; interface %q", f.link)
	case !n.far:
		return "direct"
	case !f.peer.Spec.BFD:
		return "multihop"
	case n.router.IsValid():
		return "multihop; source address " + n.router.String()
	}
	return "multihop; bfd off"
}

func (f routerConfig) birdTemplate() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "\t"+format+"\n", args...) }
	fmt.Fprintf(&b, "\n# BGPPeer %s\ntemplate bgp %s {\n", f.peer.Name, birdName(groupOf(f.peer)))
	line("local as %d;", f.asn)
	line("passive on; # the nodes open the sessions")
	line("hold time %d;", cmp.Or(f.peer.Spec.HoldSeconds, v1alpha1.DefaultHoldSeconds))
	line("error wait time 1, 5; # by default a node waits for a minute after an error")
	line("graceful restart aware;")
	if f.peer.Spec.BFD {
		line("bfd on;")
	}
	line("# If Secret %s has a password for the BGPPeer:", kube.BGPSecret)
	line(`# password "PASSWORD";`)
	sets := map[string][]string{}
	for _, routes := range acceptedRoutes(f.peer, f.pools) {
		family := "ipv6"
		if routes.network.Addr().Is4() {
			family = "ipv4"
		}
		sets[family] = append(sets[family], fmt.Sprintf("%s{%d,%[2]d}", routes.network, routes.length))
	}
	for _, family := range []string{"ipv4", "ipv6"} {
		line("%s {", family)
		if len(sets[family]) == 0 {
			line("\timport none;")
		} else {
			line("\timport where net ~ [ %s ];", strings.Join(sets[family], ", "))
		}
		line("\texport none;")
		if family == "ipv4" && f.hasLinkLocal() {
			line("\textended next hop on;")
		}
		line("};")
	}
	return b.String() + "}\n"
}
