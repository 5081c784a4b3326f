package v1alpha1

import (
	"fmt"
	"net/netip"
)

// GatewayAddress is the address of a router on a link of the nodes: "192.0.2.1", "2001:db8::1" or "fe80::1%eth1". With
// a prefix length ("192.0.2.1/24") it also specifies the subnet of the link, for nodes that have no address there.
//
// +kubebuilder:validation:MinLength=2
// +kubebuilder:validation:MaxLength=61
// +kubebuilder:validation:XValidation:rule="self.matches('^((25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])[.]){3}(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])(/([1-9]|[12][0-9]|3[0-2]))?$') || self.matches('^[0-9A-Fa-f]*(:[0-9A-Fa-f]*){2,8}(/(12[0-8]|1[01][0-9]|[1-9][0-9]?))?$') || self.matches('^[Ff][Ee][89ABab][0-9A-Fa-f](:[0-9A-Fa-f]*){2,7}%[^[:space:]/%:]{1,15}$')",messageExpression="self + ' must be the IP address of a router (192.0.2.1, 2001:db8::1, fe80::1%eth1), perhaps with the prefix length of its network (192.0.2.1/24)'"
// +kubebuilder:validation:XValidation:rule="!self.matches('^((0|127|22[4-9]|2[3-5][0-9])[.]|[0:]*1?(/.*)?$|[Ff][Ff]..:)')",messageExpression="self + ' is a loopback, multicast or unspecified address: use the address of a router'"
type GatewayAddress string

// Parse returns the gateway, and the network of its link if the text has a prefix length.
func (g GatewayAddress) Parse() (addr netip.Addr, network netip.Prefix, err error) {
	if prefix, err := netip.ParsePrefix(string(g)); err == nil && prefix.Bits() > 0 {
		addr, network = prefix.Addr(), prefix.Masked()
	} else {
		addr, _ = netip.ParseAddr(string(g)) // an invalid address is no unicast address
	}
	isUnicast := addr.IsLinkLocalUnicast() || (addr.IsGlobalUnicast() && addr.Zone() == "")
	if addr.Is4In6() || !isUnicast {
		return netip.Addr{}, netip.Prefix{}, fmt.Errorf("%q is not a valid router address. Use a form such as 192.0.2.1, 192.0.2.1/24, "+
			"2001:db8::1 or fe80::1%%eth1", string(g))
	}
	return addr, network, nil
}

// Network is a CIDR with a prefix length above 0: "10.244.0.0/16" or "fd00:244::/56".
//
// +kubebuilder:validation:MaxLength=43
// +kubebuilder:validation:XValidation:rule="self.matches('^((25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])[.]){3}(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])/([1-9]|[12][0-9]|3[0-2])$') || self.matches('^[0-9A-Fa-f]{0,4}(:[0-9A-Fa-f]{0,4}){2,8}/(12[0-8]|1[01][0-9]|[1-9][0-9]?)$')",messageExpression="self + ' must be a CIDR with a prefix length above 0 (10.244.0.0/16, fd00:244::/56)'"
type Network string

// Parse returns the network without host bits.
func (n Network) Parse() (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(string(n))
	if err != nil || prefix.Bits() == 0 || prefix.Addr().Is4In6() {
		return netip.Prefix{}, fmt.Errorf("%q is not a valid CIDR. Use a form such as 10.244.0.0/16 or fd00:244::/56", string(n))
	}
	return prefix.Masked(), nil
}
