package routerconfig

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// birdHeader returns the comment at the top of the generated BIRD configuration. The comment lists the BIRD protocols,
// such as "device" and "kernel", that the user must add to bird.conf. The generated text cannot define them, because
// bird.conf may already have them and BIRD allows each only once.
func birdHeader(paths int) string {
	return fmt.Sprintf(`# Include this file in bird.conf. bird.conf must also define these protocols, or add these settings to its existing ones:
#   protocol device {}
#   protocol direct { ipv4; ipv6; }
#   protocol kernel { ipv4 { import all; export where source = RTS_BGP; }; learn; merge paths on limit %d; }
#   protocol kernel { ipv6 { import all; export where source = RTS_BGP; }; learn; merge paths on limit %[1]d; }
#   protocol bfd {} # only if a BGPPeer sets spec.bfd
`, min(max(paths, minPaths), birdMaxPaths)) + strings.ReplaceAll(frrHeader, "!", "#")
}

// The limits of BIRD 2 for the next hops of a route, and for the length of a name.
const (
	birdMaxPaths = 255
	birdMaxName  = 64
)

// birdName quotes a BIRD symbol, so that it may contain dots, colons and hyphens. A name that is too long is truncated
// and gets a hash as its suffix.
func birdName(name string) string {
	if len(name) > birdMaxName {
		sum := sha256.Sum256([]byte(name))
		name = fmt.Sprintf("%s-%x", name[:birdMaxName-9], sum[:4])
	}
	return "'" + name + "'"
}

// bird returns the configuration in the format of BIRD 2: a template, and a protocol for each neighbor.
func (c peerConfig) bird() string {
	var b strings.Builder
	group := peerGroupOf(c.peer)
	b.WriteString(c.birdTemplate())
	printed := map[netip.Addr]bool{}
	for _, n := range c.neighbors {
		if !n.addr.IsValid() {
			fmt.Fprintf(&b, "# node %s: skipped, because its source address is unknown\n", n.node)
			continue
		}
		if printed[n.addr] {
			continue
		}
		printed[n.addr] = true
		fmt.Fprintf(&b, "protocol bgp %s from %s { description %q; neighbor %s as %d; %s; }\n",
			birdName(group+"-"+n.addr.String()), birdName(group), "node "+n.node, n.addr, c.peer.Spec.LocalASN, c.birdTransport(n))
	}
	return b.String()
}

// birdTransport returns the BIRD settings for a directly connected or multihop neighbor. Multihop BFD needs the
// router's own address, so BFD is disabled if that address is unknown.
func (c peerConfig) birdTransport(n neighbor) string {
	switch {
	case n.isLinkLocal() && c.routerInterface != "":
		return fmt.Sprintf("direct; interface %q", c.routerInterface)
	case !n.multihop:
		return "direct"
	case !c.peer.Spec.BFD:
		return "multihop"
	case n.router.IsValid():
		return "multihop; source address " + n.router.String()
	}
	return "multihop; bfd off"
}

func (c peerConfig) birdTemplate() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "\t"+format+"\n", args...) }

	fmt.Fprintf(&b, "\n# BGPPeer %s\ntemplate bgp %s {\n", c.peer.Name, birdName(peerGroupOf(c.peer)))
	line("local as %d;", c.asn)
	line("passive on; # the nodes open the sessions")
	line("hold time %d;", cmp.Or(c.peer.Spec.HoldSeconds, v1alpha1.DefaultHoldSeconds))
	line("error wait time 1, 5; # by default, BIRD refuses a node for a minute after an error")
	line("graceful restart aware;")
	if c.peer.Spec.BFD {
		line("bfd on;")
	}
	line("# If Secret %s has a password for this BGPPeer, uncomment and complete the next line:", c.secret)
	line(`# password "PASSWORD";`)

	sets := map[string][]string{}
	for _, routes := range acceptedRoutes(c.peer, c.pools) {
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
		if family == "ipv4" && c.hasLinkLocal() {
			line("\textended next hop on;")
		}
		line("};")
	}
	return b.String() + "}\n"
}
