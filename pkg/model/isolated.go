package model

import "net/netip"

// IsolatedHosts are the subnets from which a host connects to its own datapath with --placement=isolated (see package
// isolated). Connections from pods also come from these subnets if the network plugin masquerades them. The IPv4 subnet
// is link-local, and the IPv6 subnet is a unique local one with a random prefix.
var IsolatedHosts = []netip.Prefix{
	netip.MustParsePrefix("169.254.74.72/29"),
	netip.MustParsePrefix("fd5b:27e6:74d3::/126"),
}
