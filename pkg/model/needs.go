package model

import (
	"net/netip"
	"slices"
)

// Needs lists the kernel features that a set of VIPs requires. Each feature affects the whole host, so fairlead-lb
// enables only those that are needed.
type Needs struct {
	// Conntrack is needed by the nftables rules that close ports, do NAT, or select a gateway.
	Conntrack bool
	IPVS      bool
	// IPVSConntrack is true if IPVS must keep the conntrack entries of its connections, which is needed if replies pass
	// through this host. The setting also changes what a firewall sees of connections with direct server return (DSR).
	// If it is off, all of their packets are in state NEW, as with keepalived. If it is on, only the first packet is.
	IPVSConntrack bool
	// Forward4 and Forward6 enable IP forwarding, which the replies of masqueraded backends need.
	Forward4, Forward6 bool
}

// AllNeeds returns every feature.
func AllNeeds() Needs {
	return Needs{Conntrack: true, IPVS: true, IPVSConntrack: true, Forward4: true, Forward6: true}
}

// AddFrontend adds the features that one frontend of a VIP needs.
func (n *Needs) AddFrontend(vip netip.Addr, masquerades bool) {
	n.Conntrack, n.IPVS = true, true
	n.IPVSConntrack = n.IPVSConntrack || masquerades
	n.Forward4 = n.Forward4 || (masquerades && vip.Is4())
	n.Forward6 = n.Forward6 || (masquerades && vip.Is6())
}

// StandaloneNeeds returns the kernel features that fairlead-lb needs for this state. It assumes that there are no pods
// and no service proxy.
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

// HasIPv6 reports whether any VIP is an IPv6 address. It checks only the last one, because IPv6 addresses sort last.
func (l VIPs) HasIPv6() bool { return len(l) > 0 && l[len(l)-1].Addr.Is6() }
