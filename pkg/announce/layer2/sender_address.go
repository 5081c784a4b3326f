package layer2

import (
	"net"
	"net/netip"
	"time"
)

// addressCacheTime is how long the list of an interface's addresses is cached. Reading it is expensive, because the kernel
// also lists all VIPs of the node. With a longer time, requests could use a removed address for longer.
const addressCacheTime = 10 * time.Second

// readAddresses refreshes the cached addresses of the interface. It skips /32 and /128 addresses, to leave out VIPs.
func (s *interfaceSocket) readAddresses() {
	if time.Since(s.addressesReadAt) < addressCacheTime {
		return
	}
	all, err := (&net.Interface{Index: s.ifIndex}).Addrs()
	if err != nil {
		return // keep the cached list; if it is empty, a probe is sent instead of an ordinary request
	}
	s.addresses, s.addressesReadAt = nil, time.Now()
	for _, address := range all {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && !prefix.IsSingleIP() {
			s.addresses = append(s.addresses, prefix)
		}
	}
}

// sourceIPFor returns the source address for an ARP or NDP request for target: an own address in the target's subnet, or
// else any own address of the same IP family.
func sourceIPFor(target netip.Addr, own []netip.Prefix) (sender netip.Addr) {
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
