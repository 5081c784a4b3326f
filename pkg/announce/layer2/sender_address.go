package layer2

import (
	"net"
	"net/netip"
	"time"
)

// addressesLast is how long the list of an interface's addresses is trusted. Reading it lists all VIPs of the node.
const addressesLast = 10 * time.Second

// readAddresses reads the interface's own addresses. Those of VIPs are a /32 or a /128.
func (s *socket) readAddresses() {
	if time.Since(s.addressesAt) < addressesLast {
		return
	}
	all, err := (&net.Interface{Index: s.index}).Addrs()
	if err != nil {
		return // the last list, or a probe, must do
	}
	s.addresses, s.addressesAt = nil, time.Now()
	for _, address := range all {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && !prefix.IsSingleIP() {
			s.addresses = append(s.addresses, prefix)
		}
	}
}

// senderFor returns the address from which to ask for a target: one in its network, or else any of its family.
func senderFor(target netip.Addr, own []netip.Prefix) (sender netip.Addr) {
	for _, prefix := range own {
		if prefix.Contains(target) {
			return prefix.Addr()
		}
		if prefix.Addr().Is4() == target.Is4() {
			sender = prefix.Addr()
		}
	}
	return sender
}
