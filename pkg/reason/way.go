package reason

// What the command test finds on the way from a client to a backend. These reasons have no code.

// From the caller to the VIP.
var (
	OutsideRanges = &Reason{Sentence: "%[1]s is outside the source ranges of the port (%[2]s), so its packets are dropped",
		Remedy: "if this machine should be a client, correct the ranges (spec.loadBalancerSourceRanges); " +
			"otherwise test from a client, or with --no-connect"}
	LostOnTheWay = &Reason{Sentence: "no step behind the address is broken, so look between this machine and the nodes",
		Remedy: "check routes and firewalls in both directions (fairlead-speaker check knows the nodes' return paths), " +
			"or test with --no-connect if this machine is no client"}
	Unexplained = &Reason{Sentence: "the cause is unknown: %s", Remedy: "see kubectl fairlead status"}
	Impostor    = &Reason{Sentence: "Fairlead does not announce the address, so another host or a proxy has answered",
		Remedy: "mend the steps below"}
)

// ARP, NDP and routes.
var (
	Unanswered = &Reason{Sentence: "node %[1]s holds the address, and its answers do not reach its neighbours",
		Remedy: "let the switch or the hypervisor admit the address at the port of %[1]s (port security, ARP inspection), " +
			"and let the node's firewall admit ARP and neighbour discovery"}
	AnsweredByOther = &Reason{Sentence: "another host (%s) answers for the address", Remedy: Taken.Remedy}
	FilteredRoute   = &Reason{Sentence: "router %s has got the route, and sends packets for the address to no node",
		Remedy: RouteUnused.Remedy + ", unless it should prefer another site"}
	RoutedInLAN = &Reason{Sentence: "the address is announced by BGP alone, and lies in the nodes' network %s, whose hosts " +
		"ask for it by ARP or NDP and get no answer", Remedy: "add LAN to spec.announce, or take addresses of another network"}
	RouteProblem = &Reason{Sentence: "%s", Remedy: "kubectl get bgppeers.fairlead.dev has the sessions of all nodes"}
)

// The node that serves.
var (
	FirewallDrops  = &Reason{Sentence: "the firewall of node %s drops packets of %s to the VIP in %s", Remedy: "%s"}
	AnswersDropped = &Reason{Sentence: "the firewall of node %s drops answers of the backends in %s", Remedy: "%s"}
	Unplanned      = &Reason{Sentence: "%s", Remedy: "correct the settings of the port"}
	NotAsWished    = &Reason{Sentence: "%s", Remedy: "follow that advice, or set the forwarding that is in force"}
	KernelLacks    = &Reason{Sentence: "the kernel of node %s lacks what its speaker has planned",
		Remedy: "read the speaker's log, and look for a program that removes IPVS services or nftables rules " +
			"(fairlead-speaker check)"}
	NoServiceProxy = &Reason{Sentence: "the forwarding is ServiceProxy, and no service proxy of node %[1]s takes the connections",
		Remedy: "look at kube-proxy or its replacement on %[1]s, or choose another forwarding"}
	TunnelClosed = &Reason{Sentence: "tunnels to %s fail, so connections to the backends there are masqueraded: " +
		"clients get answers, but the backends do not see them", Remedy: "%s"}
)

// Backends.
var (
	WrongTargetPort = &Reason{Sentence: "no pod listens on port %[1]d, to which targetPort of the Service leads%[2]s",
		Remedy: "set spec.ports[].targetPort to the port on which the pods listen, or let them listen on port %[1]d of " +
			"all their addresses"}
	UnknownTargetPort = &Reason{Sentence: "the Service selects pods, and none has a port named %q, its targetPort%s",
		Remedy: "set spec.ports[].targetPort to the name or the number of a port of the pods"}
	UnknownSlicePort = &Reason{Sentence: "the EndpointSlices of the Service have no port named %q with protocol %s",
		Remedy: "give the ports of the Service and of its EndpointSlices the same names and protocols"}
	PodsNotReady = &Reason{Sentence: "no pod is ready: %s", Remedy: "see kubectl describe pod"}
	MutePod      = &Reason{Sentence: "%[1]s is ready and does not listen on port %[2]d, so its share of the connections is refused",
		Remedy: "repair or delete the pod; a readinessProbe for port %[2]d keeps such pods out"}
	MuteServer = &Reason{Sentence: "%[1]s does not listen on port %[2]d",
		Remedy: "start its server, or correct the port in the settings of the backends"}
	MuteNodePort = &Reason{Sentence: "%s refuses at the NodePort",
		Remedy: "look at the pods and the targetPort of the Service, and at kube-proxy on that node"}
	CutOff = &Reason{Sentence: "node %s does not reach %s",
		Remedy: "look whether the backend lives, and let firewalls, NetworkPolicies and routes admit the node"}
	FailsCheck = &Reason{Sentence: "%s fails its health check", Remedy: "repair the backend, or correct the check"}
	OtherWay   = &Reason{Sentence: "the node has tried the own address of %s, and packets of clients take another way",
		Remedy: "nothing is wrong if the backend listens only on the VIP, or admits only clients; otherwise repair it"}
)
