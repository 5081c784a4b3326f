package reason

// Reasons why a port is masqueraded although it is configured with another forwarding mode.
var (
	UnknownForwarding = &Reason{Code: "UnknownForwarding",
		Sentence: "forwarding %q is not one of Masquerade, Direct, Tunnel, Transparent, ServiceProxy",
		Remedy:   "correct spec.forwarding of the VIPPool, or the annotation fairlead.dev/forwarding"}
	DSRChangesNoPort = &Reason{Code: "DSRChangesNoPort",
		Sentence: "forwarding mode %s cannot change the port, but backend %s listens on a different port",
		Remedy:   "use the same port on the VIP and the backend, or set the forwarding mode to Masquerade"}
	DSRToPod = &Reason{Code: "DSRToPod", Sentence: "forwarding mode %s needs backends that have the VIP configured, but %s is a pod",
		Remedy: "set the forwarding mode to Masquerade, or use backends of kind Nodes or pods with hostNetwork"}
	SkipsNetfilter = &Reason{Code: "SkipsNetfilter",
		Sentence: "Cilium's eBPF host routing bypasses netfilter, so clients would not receive the replies of pods",
		Remedy: "set the forwarding mode to Masquerade, or set bpf.hostLegacyRouting=true in Cilium's Helm values (not possible with netkit) " +
			"and restart Cilium's agents"}
	NoTunnelEndpoint = &Reason{Code: "NoTunnelEndpoint",
		Sentence: "forwarding mode Transparent needs node %s to have an address of the VIP's IP family",
		Remedy:   "add such an address to the node, or set the forwarding mode to Masquerade"}
	WrongEndpointNode = &Reason{Code: "WrongEndpointNode",
		Sentence: "backend %s does not see client IPs. EndpointSlice %s places it on node %s, but its address belongs to another node or host",
		Remedy:   "correct the endpoint's nodeName, or remove the endpoint"}
	// The last argument of the next three reasons is the tunnel failure, which includes its own remedy.
	NoTunnelToNode = &Reason{Code: "NoTunnelToNode",
		Sentence: "node %s does not see client IPs, because the IP-in-IP tunnels to it do not work. %s"}
	NoTunnelToPods = &Reason{Code: "NoTunnelToPods",
		Sentence: "pods on node %s do not see client IPs, because the IP-in-IP tunnels to that node do not work. %s"}
	NoTunnelToThisNode = &Reason{Code: "NoTunnelToThisNode",
		Sentence: "pods on node %s do not see the IPs of clients that connect through other nodes, " +
			"because the IP-in-IP tunnels to that node do not work. %s"}
)

// Reasons why a port's other settings do not take effect as configured.
var (
	UntrustedSlice = &Reason{Code: "UntrustedSlice",
		Sentence: "kube-proxy or its replacement would use the custom EndpointSlice %s, but the pool's spec.untrustedTenants only allows " +
			"EndpointSlices that Kubernetes creates from spec.selector",
		Remedy: "use another forwarding mode. If nothing needs that EndpointSlice, you can delete it instead"}
	BesideKubeProxyIPVS = &Reason{Code: "BesideKubeProxyIPVS",
		Sentence: "another Service on this address uses forwarding mode ServiceProxy, so kube-proxy in ipvs mode rejects the address's " +
			"other ports",
		Remedy: "use the same forwarding mode for both Services, or separate addresses"}
	// NoPolicyLoop is reported if a node has not set up the policy loop, the veth pair that makes NetworkPolicies apply
	// to its pods (see model.LoopOut). The last argument says why, and includes a remedy.
	NoPolicyLoop = &Reason{Code: "NoPolicyLoop",
		Sentence: "traffic from node %s to its own pods bypasses netfilter's forward hook, " +
			"where plugins such as Calico enforce NetworkPolicies. %s"}
)

// IsolatedServiceProxy is the last argument of NoPolicyLoop for an isolated datapath beside kube-proxy in ipvs mode.
const IsolatedServiceProxy = "use a forwarding mode other than ServiceProxy, or run the speakers with --placement=host"

// Reasons why a port range does not work.
var (
	RangeToNodes = &Reason{Code: "RangeToNodes", Sentence: "a port range with backends of kind %s would expose every server that runs on " +
		"the {node}s",
		Remedy: "use backends of kind Pods, or list the ports in spec.ports"}
	RangeToHostNetwork = &Reason{Code: "RangeToHostNetwork",
		Sentence: "backend %s is a node, and a port range would expose every server that runs on it",
		Remedy:   "run the pod without hostNetwork, or list its ports individually"}
	AffinityNeedsSamePort = &Reason{Code: "AffinityNeedsSamePort",
		Sentence: "a client is sent to the same pod on all ports of a Service only if each targetPort is the same as its port",
		Remedy:   "set targetPort to %d"}
)

// Reasons why a node cannot send replies through the gateway of a VIP.
var (
	GatewayUnreachable = &Reason{Code: "GatewayUnreachable", Sentence: "the node cannot reach gateway %s",
		Remedy: "check the node's link to the gateway. " +
			"If the {node} has no address in the gateway's subnet, set {spec.interfaces of the VIPPool|the VIP's interfaces}"}
	NoGatewayAnywhere = &Reason{Code: "NoGatewayAnywhere", Sentence: "none of the VIP's eligible nodes can reach gateway %s",
		Remedy: "check that router and {spec.gateways of the VIPPool|the VIP's gateway}. " +
			"If the {node}s have no address in the gateway's subnet, set {spec.|}interfaces"}
	NoGatewayThere = &Reason{Code: "NoGatewayThere", Sentence: "backends on node %s do not see client IPs, because %s"}
)

// Reasons why the outgoing connections of pods do not use the VIP as source IP.
var (
	NoEgressPod = &Reason{Code: "NoEgressPod",
		Sentence: "Service %s has no ready pod on the node, and a VIP that is used as an egress IP must be on the same node as a pod"}
	OtherEgressNode = &Reason{Code: "OtherEgressNode", Sentence: "node %s must hold the VIP, because the pods of Service %s on that node " +
		"use it as their egress IP"}
	EgressElsewhere = &Reason{Code: "EgressElsewhere", Sentence: "only pods on node %s use %s as their source IP. It is not used by %s",
		Remedy: "use podAffinity to run all pods on one node that can announce the VIP, or run a single pod"}
	EgressAwaitsPod = &Reason{Code: "EgressAwaitsPod", Sentence: EgressElsewhere.Sentence,
		Remedy: "use podAffinity to run all pods on one node that can announce the VIP. " +
			"If a new pod needs the VIP to become ready, set strategy.type of its Deployment to Recreate"}
	EgressStaleAddress = &Reason{Code: "EgressStaleAddress",
		Sentence: "address %s on node %s may now belong to another pod, for example after a reboot",
		Remedy:   "wait until the pod becomes ready, or delete the pod"}
	EgressOfOtherVIP = &Reason{Code: "EgressOfOtherVIP", Sentence: "a pod can have only one egress IP, and pod %s already uses the address " +
		"of another Service (%s)",
		Remedy: "set the annotation fairlead.dev/egress on only one of the pod's Services, and list all destinations in it"}
	EgressOnHostNetwork = &Reason{Code: "EgressOnHostNetwork", Sentence: "pods with hostNetwork always use their node's address (%s)",
		Remedy: "remove hostNetwork from the pods"}
)
