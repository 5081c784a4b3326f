package model

// NodeFacts lists what a node cannot do, as found by its speaker. The speaker publishes them in its heartbeat, and
// other nodes use them for planning for as long as that speaker runs. The JSON keys must not change, because older
// speakers read them.
type NodeFacts struct {
	// TunnelError explains why the node cannot decapsulate tunneled packets. It is set only if a VIP needs that.
	TunnelError string `json:"obstacle,omitempty"`
	// PolicyBypass explains why packets to the node's pods skip netfilter's forward hook, where NetworkPolicies are
	// enforced.
	PolicyBypass string `json:"bypass,omitempty"`
	// NoRelay says why the node's relay, the proxy that adds PROXY protocol headers to connections, does not work.
	NoRelay RelayProblem `json:"noRelay,omitempty"`
	// FailedVIPs lists the sorted names of the VIPs that the node cannot serve. FailureCauses explains the first few of
	// them.
	FailedVIPs    []string     `json:"unfit,omitempty"`
	FailureCauses []VIPProblem `json:"causes,omitempty"`
	// MissingModule is a kernel module that the node does not have. The node cannot hold the VIPs that need it.
	MissingModule MissingModule `json:"lack,omitzero"`
	// AwaitsNetwork is true if the node has the condition NetworkUnavailable, and was out of service or without a speaker meanwhile.
	// It is also true after a boot, until Calico has started.
	AwaitsNetwork bool `json:"awaitsNetwork,omitempty"`
	// UnreachableGateways lists the sorted spec.gateway values of the gateways that the node cannot reach.
	UnreachableGateways []string `json:"unreachableGateways,omitempty"`
}
