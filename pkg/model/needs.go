package model

import (
	"net/netip"
	"slices"
)

// Needs are the features of the kernel that VIPs need beyond their addresses. Each changes how the whole host behaves.
type Needs struct {
	// Conntrack is for the rules that close ports, translate addresses, or choose a gateway.
	Conntrack bool
	IPVS      bool
	// IPVSConntrack keeps the conntrack entries of balanced connections, for backends whose answers pass this host. Without
	// it a firewall sees the packets of DSR as new, as under keepalived. With it only the first one is.
	IPVSConntrack bool
	// Forward4 and Forward6 are for the answers of masqueraded backends.
	Forward4, Forward6 bool
}

// AllNeeds returns every feature.
func AllNeeds() Needs {
	return Needs{Conntrack: true, IPVS: true, IPVSConntrack: true, Forward4: true, Forward6: true}
}

// AddFrontend adds what a frontend of a VIP needs.
func (n *Needs) AddFrontend(vip netip.Addr, masquerades bool) {
	n.Conntrack, n.IPVS = true, true
	n.IPVSConntrack = n.IPVSConntrack || masquerades
	n.Forward4 = n.Forward4 || (masquerades && vip.Is4())
	n.Forward6 = n.Forward6 || (masquerades && vip.Is6())
}

// StandaloneNeeds returns what a state of fairlead-lb needs, which has neither pods nor a service proxy.
func (s NodeState) StandaloneNeeds() Needs {
	needs := Needs{Conntrack: len(s.Gateways) > 0}
	isMasqueraded := func(b Backend) bool { return b.Forwarding == Masquerade }
	for _, vip := range s.VIPs {
		needs.Conntrack = needs.Conntrack || !vip.Exposed
		needs.IPVSConntrack = needs.IPVSConntrack || vip.HasOwnDSRBackend
		if len(vip.DSRBackends) > 0 {
			needs.AddFrontend(vip.Addr, false)
		}
		for _, service := range vip.VirtualServices {
			needs.AddFrontend(vip.Addr, slices.ContainsFunc(service.Backends, isMasqueraded))
		}
	}
	return needs
}

// HasIPv6 reports whether a VIP has an IPv6 address. These sort last.
func (l VIPs) HasIPv6() bool { return len(l) > 0 && l[len(l)-1].Addr.Is6() }
