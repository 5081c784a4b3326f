package reason

// Why a port is masqueraded although its settings ask for another forwarding.
var (
	UnknownForwarding = &Reason{Code: "UnknownForwarding",
		Sentence: "forwarding %q is not one of Masquerade, Direct, Tunnel, Transparent, ServiceProxy",
		Remedy:   "set it to one of them in the pool or by annotation fairlead.dev/forwarding"}
	DSRChangesNoPort = &Reason{Code: "DSRChangesNoPort",
		Sentence: "forwarding %s leaves the port as it is, and backend %s listens on another one",
		Remedy:   "use one port for both, or forwarding Masquerade"}
	DSRToPod = &Reason{Code: "DSRToPod", Sentence: "forwarding %s needs backends that have the VIP themselves, and %s is a pod",
		Remedy: "use backends of kind Nodes or pods on the host's network, or forwarding Masquerade"}
	SkipsNetfilter = &Reason{Code: "SkipsNetfilter",
		Sentence: "network plugin Cilium sends answers of pods past netfilter (eBPF host routing), so clients would not get them",
		Remedy:   "set bpf.hostLegacyRouting=true in the values of Cilium (not with netkit), or forwarding Masquerade"}
	NoTunnelEndpoint = &Reason{Code: "NoTunnelEndpoint",
		Sentence: "forwarding Transparent needs an address of node %s in the VIP's family",
		Remedy:   "add one, or use forwarding Masquerade"}
	WrongEndpointNode = &Reason{Code: "WrongEndpointNode",
		Sentence: "backend %s does not see its clients, because EndpointSlice %s puts it on node %s, " +
			"and other objects of the cluster put this address elsewhere",
		Remedy: "correct nodeName of the endpoint, or remove the endpoint"}
	// The last detail of these three is the tunnel failure, which has its remedy.
	NoTunnelToNode = &Reason{Code: "NoTunnelToNode",
		Sentence: "node %s sees this node as its client, because it takes no packets in tunnels: %s"}
	NoTunnelToPods = &Reason{Code: "NoTunnelToPods",
		Sentence: "pods of node %s see this node as their client, because their node takes no packets in tunnels: %s"}
	NoTunnelToThisNode = &Reason{Code: "NoTunnelToThisNode",
		Sentence: "pods of node %s see other nodes as their client, because their node takes no packets in tunnels: %s"}
)

// Why a port does not work as its other settings say.
var (
	UntrustedSlice = &Reason{Code: "UntrustedSlice",
		Sentence: "the pool has untrustedTenants, and the service proxy would use EndpointSlice %s, " +
			"which Kubernetes has not made from spec.selector",
		Remedy: "delete it, or choose another forwarding mode"}
	BesideKubeProxyIPVS = &Reason{Code: "BesideKubeProxyIPVS",
		Sentence: "another Service of the address has forwarding ServiceProxy, and kube-proxy in " +
			"ipvs mode rejects the other ports of its addresses",
		Remedy: "give both Services the same forwarding, or two addresses"}
	// The last detail says why the policy loop is missing, with a remedy.
	NoPolicyLoop = &Reason{Code: "NoPolicyLoop",
		Sentence: "node %s sends to its pods past the forward hook, where plugins such as Calico enforce them: %s"}
)

// Why a port range does not work.
var (
	RangeToNodes = &Reason{Code: "RangeToNodes", Sentence: "a port range to backends of kind %s would open the servers of the {node}s",
		Remedy: "use backends of kind Pods, or list the ports in spec.ports"}
	RangeToHostNetwork = &Reason{Code: "RangeToHostNetwork",
		Sentence: "backend %s is a node, and a port range would open all its servers",
		Remedy:   "run the pod without hostNetwork, or list its ports one by one"}
	AffinityNeedsSamePort = &Reason{Code: "AffinityNeedsSamePort",
		Sentence: "the ports of a Service share their affinity only if the backends get each port unchanged",
		Remedy:   "set targetPort to %d"}
)

// Why a node cannot answer through the gateway of a VIP.
var (
	GatewayUnreachable = &Reason{Code: "GatewayUnreachable", Sentence: "it does not reach gateway %s",
		Remedy: "look at the node's link to that network; a node without an address there needs spec.interfaces of the pool"}
	NoGatewayAnywhere = &Reason{Code: "NoGatewayAnywhere", Sentence: "no node that may serve the VIP reaches gateway %s",
		Remedy: "look at that router, and at spec.gateways; nodes without an address in its network need spec.interfaces of the pool"}
	NoGatewayThere = &Reason{Code: "NoGatewayThere", Sentence: "backends on node %s do not see their clients, because %s"}
)

// Why pods do not get the VIP as source IP.
var (
	NoEgressPod = &Reason{Code: "NoEgressPod",
		Sentence: "no ready pod of Service %s runs there, and the VIP follows the pods (egress)"}
	OtherEgressNode = &Reason{Code: "OtherEgressNode", Sentence: "node %s has the VIP for the egress of Service %s"}
	EgressElsewhere = &Reason{Code: "EgressElsewhere", Sentence: "only pods of node %s get %s as source IP, and not %s",
		Remedy: "run the pods on one node that may hold the VIP (podAffinity), or run one pod"}
	EgressAwaitsPod = &Reason{Code: "EgressAwaitsPod", Sentence: EgressElsewhere.Sentence,
		Remedy: "if a new pod needs the VIP to become ready, set strategy.type Recreate in its Deployment, or " +
			"run the pods on one node that may hold the VIP (podAffinity)"}
	EgressStaleAddress = &Reason{Code: "EgressStaleAddress",
		Sentence: "address %s on node %s may belong to another pod by now, as after a reboot",
		Remedy:   "wait until the pod becomes ready, or delete it"}
	EgressOfOtherVIP = &Reason{Code: "EgressOfOtherVIP", Sentence: "a pod has one egress, and pod %s has that of the Service at %s",
		Remedy: "give only one Service of a pod annotation fairlead.dev/egress, with all destinations"}
	EgressOnHostNetwork = &Reason{Code: "EgressOnHostNetwork", Sentence: "pods with hostNetwork have the address of their node (%s)",
		Remedy: "remove hostNetwork"}
)
