package reason

// What the command test finds on the way from a client to a backend.

// From the caller to the VIP.
var (
	OutsideRanges = &Reason{Code: "OutsideRanges",
		Sentence: "%[1]s is outside the source ranges of the port (%[2]s), so its packets are dropped",
		Remedy: "if this machine should be a client, correct the ranges ({spec.loadBalancerSourceRanges|sourceRanges}); " +
			"otherwise test from a client, or with --no-connect"}
	LostOnTheWay = &Reason{Code: "LostOnPath", Sentence: "no step behind the address is broken, and the cause is unknown%[2]s",
		Remedy: "possible are routes and firewalls between %[1]s and the {node}s, in both directions%[3]s. " +
			"Test with --no-connect if this machine is no client"}
	NeverArrives = &Reason{Code: "NeverArrives",
		Sentence: "no packet of %[1]s arrives at %[2]s, so they end before the {node}s, unless NAT changes their source",
		Remedy: "look at the client's route to the VIP, at firewalls on the path, and at the ARP entry of the last router; " +
			"test with --no-connect if this machine is no client"}
	LostInNode = &Reason{Code: "LostInNode",
		Sentence: "packets of %[1]s arrive at %[2]s and get no answer, and no rule of nftables drops them%[3]s",
		Remedy: "possible are iptables-legacy, eBPF programs, rp_filter, and the path from there to the backends%[4]s. " +
			"{fairlead-speaker|fairlead-lb} check knows the {node}'s settings"}
	BreaksOff = &Reason{Code: "BreaksOff",
		Sentence: "connections of %[1]s break off after the handshake, and the backends answer the {node}s%[2]s",
		Remedy: "possible are packet loss, a firewall or proxy that sees only one direction, an MTU that is too small for the answers, " +
			"and a server that treats this client or this path differently"}
	LargePacketsLost = &Reason{Code: "LargePacketsLost",
		Sentence: "large packets get lost between %[1]s and %[2]s, and small ones pass%[3]s",
		Remedy:   "compare the MTU of all links and tunnels on the path, and let firewalls pass ICMP errors for path MTU discovery"}
	Unexplained = &Reason{Code: "Unexplained", Sentence: "the cause is unknown: %s", Remedy: "see {kubectl fairlead|fairlead-lb} status"}
	Impostor    = &Reason{Code: "AnsweredElsewhere",
		Sentence: "Fairlead does not announce the address, so another host or a proxy has answered",
		Remedy:   "mend the steps below"}
)

// From the nodes back to the clients.
var (
	NoWayBack = &Reason{Code: "NoReturnRoute", Sentence: "{node} %[1]s has no route back to the client %[2]s (%[3]s)",
		Remedy: "give the {node}s a route to the clients: ip route get %[2]s on %[1]s must name a gateway or a link"}
	NoDefaultRoute = &Reason{Code: "NoDefaultRoute",
		Sentence: "{node} %[1]s has no default route (%[2]s), so it answers only clients in networks that it has a route to",
		Remedy:   "if there are other clients, give %[1]s a default route"}
	AnswersLost = &Reason{Code: "AnswersLost", Sentence: "answers from the VIP leave %[1]s%[3]s, and do not reach %[2]s",
		Remedy: "look behind %[1]s: at the gateway's route to the client, at reverse path filters and anti-spoofing, and at " +
			"stateful firewalls of the network or hypervisor. If answers leave by another {node} than requests arrive, " +
			"forwarding Masquerade avoids that"}
	HalfOpen = &Reason{Code: "HalfOpen", Sentence: "answers of %[1]s%[3]s do not reach the client %[2]s, or its address is forged",
		Remedy: "if it is a real client, look at the route back to it, and at stateful firewalls and reverse path filters on the path"}
	OtherGateway = &Reason{Code: "OtherGateway",
		Sentence: "requests come from router %[1]s, and answers to the client %[2]s take another path%[3]s and get lost",
		Remedy:   "name the router in spec.gateways of the pool (lb.yaml: gateway), or give that gateway a route to the clients"}
	AsymmetricRoute = &Reason{Code: "AsymmetricRoute",
		Sentence: "{node} %[1]s has the VIP on %[3]s, and answers %[2]s by another link%[4]s; stateful firewalls and " +
			"reverse path filters drop such traffic",
		Remedy: "if clients are behind the router on %[3]s, name it in spec.gateways of the pool (lb.yaml: gateway)"}
	RouterSeesOneDirection = &Reason{Code: "RouterSeesOneDirection",
		Sentence: "{node} %[2]s answers %[1]s directly on %[3]s. If the requests come through a router, that sees only one " +
			"direction, and a stateful firewall there drops all packets after the SYN",
		Remedy: "let the router accept packets to the VIPs in any state, before it drops invalid ones (nftables: insert %[4]s daddr " +
			"%[5]s accept into its forward chain; pf: sloppy state), or use Layer 2 mode with an address of this network"}
	GatewayNotUsed = &Reason{Code: "GatewayNotUsed",
		Sentence: "the routing of {node} %[1]s does not lead from the VIP to gateway %[2]s",
		Remedy:   "look at ip rule on %[1]s: a rule of another program may come before priority 32000"}
)

// ARP, NDP and routes.
var (
	Unanswered = &Reason{Code: "ARPUnanswered",
		Sentence: "{node} %[1]s holds the address, and its answers do not reach its neighbours",
		Remedy: "let the switch or the hypervisor admit the address at the port of %[1]s (port security, ARP inspection), " +
			"and let the {node}'s firewall admit ARP and neighbour discovery"}
	AnsweredByOther = &Reason{Code: "AnsweredByOther", Sentence: "another host (%s) answers for the address", Remedy: Taken.Remedy}
	AnsweredByNode  = &Reason{Code: "AnsweredByNode",
		Sentence: "{node} %[1]s still has the address, which is normal for some seconds after a move",
		Remedy:   "if it lasts, look on %[1]s for another load balancer that announces the address"}
	FilteredRoute = &Reason{Code: "FilteredRoute",
		Sentence: "router %s has got the route, and sends packets for the address to no {node}",
		Remedy:   RouteUnused.Remedy + ", unless it should prefer another site"}
	RoutedInLAN = &Reason{Code: "RoutedInLAN",
		Sentence: "the address is announced by BGP alone, and lies in the {node}s' network %s, whose hosts " +
			"ask for it by ARP or NDP and get no answer",
		Remedy: "add LAN to {spec.|}announce, or take addresses of another network"}
	RouteProblem = &Reason{Code: "RouteProblem", Sentence: "%s",
		Remedy: "{kubectl get bgppeers.fairlead.dev has the sessions of all nodes|see fairlead-lb status}"}
)

// The node that serves.
var (
	FirewallDrops = &Reason{Code: "FirewallDrops", Sentence: "the firewall of {node} %s drops packets of %s to the VIP in %s",
		Remedy: "%s"}
	AnswersDropped = &Reason{Code: "AnswersDropped", Sentence: "the firewall of {node} %s drops answers of the backends in %s",
		Remedy: "%s"}
	RuleDrops    = &Reason{Code: "RuleDrops", Sentence: "the firewall of {node} %s drops %s, by %s", Remedy: "%s"}
	OwnRuleDrops = &Reason{Code: "OwnRuleDrops", Sentence: "on {node} %[1]s, Fairlead's rule %[3]q drops the packets of %[2]s",
		Remedy: "look at the source ranges and the forwarding of the Service, and at the {speaker's |}log"}
	ConntrackFull = &Reason{Code: "ConntrackFull",
		Sentence: "the conntrack table of {node} %[1]s is full, or nearly so, and a full table drops new connections",
		Remedy:   "raise net.netfilter.nf_conntrack_max{ (kube-proxy sets it by --conntrack-max-per-core)|}; conntrack -L on %[1]s shows what fills it"}
	Flowtable = &Reason{Code: "Flowtable",
		Sentence: "flowtable %[1]s of another program may offload connections past IPVS, which then hang after their first packets",
		Remedy: "if connections hang, switch the offload off: NftablesFlowtable=off in firewalld.conf, --fastpath-threshold=0 for " +
			"kindnet, nftablesFlowTableOffload: Disabled for Calico, or remove the rule with \"flow add\""}
	BackendsFull = &Reason{Code: "BackendsFull",
		Sentence: "all backends are at or near maxConnections: %d, which also counts the connections that closed within two minutes",
		Remedy:   "raise backends.maxConnections by 120 for each new connection a second, or remove it"}
	RelayFull = &Reason{Code: "RelayFull", Sentence: "the relay of {node} %[1]s is at its limit, or the Service at its share of it",
		Remedy: "raise the relay's memory or --max-connections; fairlead_relay_open_connections shows which Service fills it"}
	Diverted = &Reason{Code: "Diverted", Sentence: "another program on {node} %[1]s translates connections to the VIP (DNAT)",
		Remedy: "look on %[1]s for a host port, or a rule with the VIP or its port: nft list ruleset, iptables-save -t nat"}
	StaleServiceProxy = &Reason{Code: "StaleServiceProxy",
		Sentence: "the rules of kube-proxy on node %[1]s are out of date, or another program translates the port",
		Remedy:   "look whether kube-proxy or its replacement runs on %[1]s and reaches the API server, and for a host port"}
	PartialServiceProxy = &Reason{Code: "PartialServiceProxy",
		Sentence: "the backends answer node %[1]s, and connections through its service proxy fail",
		Remedy:   "look whether kube-proxy or its replacement runs on %[1]s and has the present endpoints"}
	Unplanned        = &Reason{Code: "Unplanned", Sentence: "%s", Remedy: "correct the settings of the port"}
	EgressIncomplete = &Reason{Code: "EgressIncomplete", Sentence: "%s",
		Remedy: "follow that advice, or accept the {node}s' addresses for these pods"}
	NotAsWished = &Reason{Code: "NotAsWished", Sentence: "%s", Remedy: "follow that advice, or set the forwarding that is in force"}
	KernelLacks = &Reason{Code: "KernelLacks", Sentence: "the kernel of {node} %s lacks what {its speaker|fairlead-lb} has planned",
		Remedy: "read the {speaker's |}log, and look for a program that removes IPVS services or nftables rules " +
			"({fairlead-speaker|fairlead-lb} check)"}
	NoServiceProxy = &Reason{Code: "NoServiceProxy",
		Sentence: "the forwarding is ServiceProxy, and no service proxy of node %[1]s takes the connections",
		Remedy:   "look at kube-proxy or its replacement on %[1]s, or choose another forwarding mode"}
	TunnelClosed = &Reason{Code: "TunnelClosed",
		Sentence: "tunnels to %s fail, so connections to the backends there are masqueraded: " +
			"clients get answers, but the backends do not see them",
		Remedy: "%s"}
)

// Backends.
var (
	WrongTargetPort = &Reason{Code: "WrongTargetPort",
		Sentence: "no pod listens on port %[1]d, to which targetPort of the Service leads%[2]s",
		Remedy: "set spec.ports[].targetPort to the port on which the pods listen, or let them listen on port %[1]d of " +
			"all their addresses"}
	UnknownTargetPort = &Reason{Code: "UnknownTargetPort",
		Sentence: "the Service selects pods, and none has a port named %q, its targetPort%s",
		Remedy:   "set spec.ports[].targetPort to the name or the number of a port of the pods"}
	UnknownSlicePort = &Reason{Code: "UnknownSlicePort",
		Sentence: "the EndpointSlices of the Service have no port named %q with protocol %s",
		Remedy:   "give the ports of the Service and of its EndpointSlices the same names and protocols"}
	PodsNotReady = &Reason{Code: "PodsNotReady", Sentence: "no pod is ready: %s", Remedy: "see kubectl describe pod"}
	MutePod      = &Reason{Code: "PodNotListening",
		Sentence: "%[1]s is ready and does not listen on port %[2]d, so its share of the connections is refused",
		Remedy:   "read the pod's log; a readinessProbe for port %[2]d keeps such pods out"}
	MuteServer = &Reason{Code: "ServerRefuses", Sentence: "%[1]s refuses connections to port %[2]d",
		Remedy: "possible are a stopped server, a wrong port in the settings of the backends, and a firewall that rejects"}
	MuteNodePort = &Reason{Code: "NodePortRefuses", Sentence: "%s refuses at the NodePort",
		Remedy: "look at the pods and the targetPort of the Service, and at kube-proxy on that node"}
	OneFamily = &Reason{Code: "OneFamily", Sentence: "%[1]s listens on port %[2]d for %[3]s, and not for %[4]s",
		Remedy: "let the server listen in both families, or set spec.ipFamilies of the Service to %[3]s"}
	PodRefuses = &Reason{Code: "PodRefuses",
		Sentence: "%[1]s refuses node %[2]s, and the cause is unknown, because its own node has not tried it",
		Remedy:   "possible are a wrong targetPort or a server that does not listen on port %[3]d%[4]s, and a firewall that rejects%[5]s"}
	SilentPod = &Reason{Code: "SilentPod", Sentence: "%[1]s does not even answer its own node%[2]s",
		Remedy: "possible are a pod that is gone or has lost its network, a server that hangs with a full listen queue, " +
			"and a firewall in the pod"}
	CutOff = &Reason{Code: "BackendUnreached", Sentence: "{node} %[1]s does not reach %[2]s%[3]s",
		Remedy: "possible are a backend or {node} that is down, a missing route, and a firewall on the path%[4]s"}
	RepliesMissVIP = &Reason{Code: "RepliesMissVIP",
		Sentence: "%[1]s answers {node} %[2]s, and its replies to %[3]s, the source IP of its clients, do not return",
		Remedy: "let the backend's route to %[3]s lead to the {node}s, and admit that address in firewalls and reverse path filters " +
			"on the way"}
	BetweenNodes = &Reason{Code: "BetweenNodes", Sentence: "%[1]s answers its own node, and not node %[2]s%[3]s",
		Remedy: "look at the pod network between %[2]s and %[4]s: the network plugin, routes, IP forwarding, and firewalls, " +
			"also for the port of an overlay such as VXLAN%[5]s"}
	// MoveHelps is the first aid for another reason, whose remedy is the last argument.
	MoveHelps = &Reason{Code: "MoveHelps",
		Remedy: "run kubectl fairlead move %[1]s %[2]s, because %[2]s reaches %[3]d of %[4]d backends, and the holder %[5]d. For the cause: %[6]s"}
	PodIgnores = &Reason{Code: "PodIgnores",
		Sentence: "%[1]s answers its own node, which also hands it the packets of node %[2]s, and these get no answer",
		Remedy:   "look inside the pod: at its default route, and at rules of a firewall or sidecar. An eBPF program may drop them, too"}
	LossyBackend = &Reason{Code: "LossyBackend",
		Sentence: "packets to or from %s get lost: connections there repeat their SYN, and those to other backends do not",
		Remedy:   "look for packet loss on the links of that backend and its {node} (ip -s link), and for a full listen queue"}
	PolicyDrops   = &Reason{Code: "PolicyDrops", Sentence: "node %s drops %s: %s", Remedy: "%s"}
	PolicyMayDrop = &Reason{Code: "PolicyMayDrop", Sentence: "%s answers its own node, and not node %s: %s", Remedy: "%s"}
	NeedsHeader   = &Reason{Code: "NeedsHeader", Sentence: "%[1]s expects the PROXY protocol, and Fairlead sends no header",
		Remedy: "set {the annotation fairlead.dev/proxy-protocol|proxyProtocol}, or switch the PROXY protocol off in the server"}
	RefusesHeader = &Reason{Code: "RefusesHeader",
		Sentence: "Fairlead sends a header of the PROXY protocol, and %[1]s does not expect it",
		Remedy:   "switch the PROXY protocol on in the server, or remove {the annotation fairlead.dev/proxy-protocol|proxyProtocol}"}
	ServerErrors = &Reason{Code: "ServerErrors", Sentence: "%[1]s gets the requests, and answers with an error",
		Remedy: "read the server's log. If it has no such page, name one with --http"}
	HangingBackend = &Reason{Code: "HangingBackend",
		Sentence: "%[1]s accepts connections and answers no request, unlike the other backends",
		Remedy:   "read its log; a {readinessProbe or |}health check by HTTP keeps such backends out"}
	BreaksOffOnTheWay = &Reason{Code: "BreaksOffOnPath",
		Sentence: "%[1]s answers requests of its own node, and those of node %[2]s break off%[3]s",
		Remedy:   "possible are an MTU that is too small between the nodes, a firewall that sees only one direction, and a service mesh"}
	NoReply = &Reason{Code: "NoReply", Sentence: "the backends accept connections, and answer no HTTP request",
		Remedy: "possible are servers that hang or are slow, that expect TLS, or that want their name (--http http://NAME/PATH)" +
			"{. If the port is not for HTTP, say so in its appProtocol or name (tcp-…)|}"}
	FailsCheck = &Reason{Code: "FailsCheck", Sentence: "%s fails its health check",
		Remedy: "repair the backend, or correct the check"}
	OtherWay = &Reason{Code: "OtherPath",
		Sentence: "the {node} has tried the own address of %s, and packets of clients take another path",
		Remedy:   "nothing is wrong if the backend listens only on the VIP, or admits only clients; otherwise repair it"}
)

const egressRemedy = "admit both in the policy, the VIP by an ipBlock and the pods by a podSelector; or admit the pods, " +
	"and set internalTraffic: ServiceProxy in the VIPPool"

// The reasons for an egress policy that admits only one of a VIP and its pods.
var (
	EgressPolicyDrops = &Reason{Code: "EgressPolicyDrops",
		Sentence: "NetworkPolicy %s admits egress to %s, and node %s drops the connections of pod %s",
		Remedy:   egressRemedy}
	EgressPolicyMayDrop = &Reason{Code: "EgressPolicyMayDrop",
		Sentence: "on a node that serves the VIP, most network plugins also check the connection to the pod behind it, " +
			"so the pods of NetworkPolicy %s get no answers there",
		Remedy: egressRemedy}
)
