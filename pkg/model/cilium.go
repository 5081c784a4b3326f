package model

// Cilium has the settings of the network plugin Cilium that concern VIPs. It is zero on a node without Cilium.
type Cilium struct {
	// Unread says that Cilium runs, and its ConfigMap is missing or forbidden.
	Unread bool `json:"unread,omitempty"`
	// ReplacesKubeProxy says that Cilium takes all connections to an address with ipMode VIP, before netfilter.
	ReplacesKubeProxy bool `json:"replacesKubeProxy,omitempty"`
	// HostRouting says that packets of pods leave the node past netfilter (eBPF host routing).
	HostRouting bool `json:"hostRouting,omitempty"`
	// IPsec says that HostRouting is uncertain, because some versions of Cilium fall back to netfilter with it.
	IPsec bool `json:"ipsec,omitempty"`
	// AppliesSourceRanges says that its check of loadBalancerSourceRanges is on. Older speakers do not tell.
	AppliesSourceRanges bool `json:"appliesSourceRanges,omitempty"`
	// NoConntrack says that conntrack ignores the pod network, so that no SNAT is undone.
	NoConntrack bool `json:"noConntrack,omitempty"`
}

// MaySkipNetfilter reports whether answers of pods to outside clients may miss IPVS.
func (c Cilium) MaySkipNetfilter() bool { return c.Unread || c.HostRouting }
