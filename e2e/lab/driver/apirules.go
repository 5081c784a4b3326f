package driver

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// link says what is wrong with a node's way to the API servers of other nodes.
type link struct{ off, mute, deaf, noAPI bool }

// cut reports whether the node is separated from the LAN, in any direction.
func (l link) cut() bool { return l.mute || l.deaf }

// apiRoutes decides which packets reach which API server, in a lab with --control-planes. All of them pass the host
// control-plane. Numbers are those of nodes.
type apiRoutes struct {
	families topology.Families
	// admin is the address for the administrator, kube-proxy and network plugins. It stands for a load balancer that
	// notices a dead server at once.
	admin   netip.AddrPort
	members int
	links   map[int]link
	ready   map[int]bool
	// endpoints are those of the Service kubernetes, as the API servers have written them.
	endpoints []netip.Addr
	// pinned is the member that gets all connections to this Service, or 0.
	pinned int
}

// adminMember returns the member behind the administrator's address, or 0.
func (r *apiRoutes) adminMember() int {
	for i := 1; i <= r.members; i++ {
		if r.ready[i] && (r.members == 1 || !r.links[i].cut()) {
			return i
		}
	}
	return 0
}

// reaches reports whether the kubelet of a node reaches a working API server, if there is one.
func (r *apiRoutes) reaches(i int) bool {
	link := r.links[i]
	switch {
	case link.off || link.noAPI:
		return false
	case r.members == 1:
		return i == 1 || !link.cut() && !r.links[1].cut()
	}
	return !link.cut()
}

// rules returns the table of nftables for the host control-plane.
func (r *apiRoutes) rules() string {
	family := "ip6"
	if r.families.V4 {
		family = "ip"
	}
	admin := ""
	if i := r.adminMember(); i > 0 {
		admin = fmt.Sprintf("IP daddr %s tcp dport %d dnat to %s", r.admin.Addr(), r.admin.Port(), r.server(i))
	}
	text := fmt.Sprintf(`add table IP lab
flush table IP lab
table IP lab {
	chain prerouting {
		type nat hook prerouting priority -100;
		%[1]s
		%[2]s
	}
	chain output {
		type nat hook output priority -100;
		%[1]s
	}
	chain postrouting {
		type nat hook postrouting priority 100;
		ct status dnat ct original IP daddr %[3]s masquerade
	}
	chain silence {
		type filter hook prerouting priority 0;
		IP daddr %[3]s accept
		ct original IP daddr %[3]s accept
		IP daddr %[4]s drop
		%[5]s
	}
}
`, admin, r.serviceRule(), r.admin.Addr(), r.families.KubernetesService(), strings.Join(r.drops(), "\n\t\t"))
	return strings.ReplaceAll(text, "IP", family)
}

func (r *apiRoutes) server(i int) netip.AddrPort {
	return netip.AddrPortFrom(r.families.MemberAddress(i), r.admin.Port())
}

// serviceRule does the work of kube-proxy for hosts that have none. For a pinned member it also overrules kube-proxy.
func (r *apiRoutes) serviceRule() string {
	service := r.families.KubernetesService()
	if r.pinned > 0 {
		all := []string{service.String()}
		for i := 1; i <= r.members; i++ {
			all = append(all, r.families.MemberAddress(i).String())
		}
		return fmt.Sprintf("IP daddr { %s } tcp dport { %d, %d } dnat to %s",
			strings.Join(all, ", "), control.ServicePort, r.admin.Port(), r.server(r.pinned))
	}
	var rules []string
	for k, endpoint := range r.endpoints {
		rules = append(rules, fmt.Sprintf("IP daddr %s tcp dport %d numgen random mod %d 0 dnat to %s",
			service, control.ServicePort, len(r.endpoints)-k, netip.AddrPortFrom(endpoint, r.admin.Port())))
	}
	return strings.Join(rules, "\n\t\t")
}

// drops returns the rules for nodes that are off or cut off. Such a node still reaches its own member.
func (r *apiRoutes) drops() (rules []string) {
	for _, i := range slices.Sorted(maps.Keys(r.links)) {
		link := r.links[i]
		own := r.families.NodeAddresses(i)[0].Addr().String()
		if i <= r.members {
			own += ", " + r.families.MemberAddress(i).String()
		}
		if link.off || link.mute {
			rules = append(rules, fmt.Sprintf("IP saddr { %[1]s } IP daddr != { %[1]s } drop", own))
		}
		if link.off || link.deaf {
			rules = append(rules, fmt.Sprintf("IP daddr { %[1]s } IP saddr != { %[1]s } drop", own))
		}
	}
	return rules
}
