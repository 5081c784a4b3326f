package model

import "net/netip"

// ClusterAddresses are the addresses that the API server reports for the cluster itself.
type ClusterAddresses struct {
	// ServiceCIDRs are the subnets for ClusterIPs. Kubernetes reports them from version 1.33.
	ServiceCIDRs []netip.Prefix
	APIServers   []netip.Addr
}
