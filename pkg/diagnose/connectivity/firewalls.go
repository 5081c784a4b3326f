package connectivity

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// entrance returns the interface on which packets of clients arrive, or "" if there may be several.
func (l *look) entrance() string {
	if l.vip.Spec.OnLAN() {
		return l.found.Interface
	}
	var links []string
	for _, name := range l.found.Routers {
		router, _ := netip.ParseAddr(name) // an invalid address has no link
		link, _ := l.linkOf(router)
		links = append(links, link)
	}
	links = slices.Compact(links)
	if len(links) != 1 {
		return ""
	}
	return links[0]
}

// screen follows packets of clients, and the answers, through the node's firewalls.
func (l *look) screen(part *plan.VIPPlan) {
	clients := map[model.Frontend][]netip.Addr{}
	for _, f := range l.frontends {
		clients[keyOf(l.addr, f)] = clientsOf(l.addr, f)
		for _, caller := range l.question.Callers[:min(len(l.question.Callers), maxVIPs)] {
			if caller.Is4() == l.addr.Is4() && caller.IsValid() {
				clients[keyOf(l.addr, f)] = append(clients[keyOf(l.addr, f)], caller)
			}
		}
	}
	firewalls := l.kernel.Screen(l.entrance(), part.State, clients)
	const mostPorts = 16 // each reads the forward chains anew
	for i, f := range l.frontends {
		key, port := keyOf(l.addr, f), l.found.Ports[portOf(f)]
		port.Firewall = firewalls[key]
		if backends := answeringThrough(part, key); len(backends) > 0 && i < mostPorts {
			port.Answers = l.kernel.ScreenAnswers(l.entrance(), key, backends, clients[key])
		}
	}
}

// answeringThrough returns some backends whose answers to clients return through this node.
func answeringThrough(part *plan.VIPPlan, key model.Frontend) (backends []netip.AddrPort) {
	const most = 4
	if part.State.ProxyProtocolOf(key) != 0 {
		return nil // the relay gets the answers
	}
	server, _ := part.State.VirtualService(key)
	tunnelled := tunnelledOf(part, key)
	for _, b := range server.Backends {
		if b.Weight > 0 && b.Forwarding == model.Masquerade && !tunnelled[b.Addr] && len(backends) < most {
			backends = append(backends, b.Addr)
		}
	}
	return backends
}

// clientsOf returns addresses that stand for the clients of a frontend: the middle of each of the first source
// ranges, since nodes and routers are mostly at the ends. Without ranges it returns an address of a foreign
// network (RFC 5737, RFC 3849), and one of the VIP's own network.
func clientsOf(vip netip.Addr, f *v1alpha1.Frontend) (clients []netip.Addr) {
	const most = 8
	for _, network := range rangesOf(vip, f) {
		bytes, bits := network.Addr().AsSlice(), network.Bits()
		if !network.IsSingleIP() {
			bytes[bits/8] |= 0x80 >> (bits % 8)
		}
		if middle, _ := netip.AddrFromSlice(bytes); bits > 0 && len(clients) < most {
			clients = append(clients, middle)
		}
	}
	switch {
	case len(clients) > 0:
		return clients
	case vip.Is4():
		return []netip.Addr{netip.MustParseAddr("203.0.113.77"), vip}
	}
	return []netip.Addr{netip.MustParseAddr("2001:db8:7777::77"), vip}
}

// rangesOf returns the source ranges of a frontend in the family of its VIP.
func rangesOf(vip netip.Addr, f *v1alpha1.Frontend) (ranges []netip.Prefix) {
	for _, text := range f.ClientRanges() {
		if network, err := netip.ParsePrefix(text); err == nil && network.Addr().Is4() == vip.Is4() {
			ranges = append(ranges, network.Masked())
		}
	}
	return ranges
}
