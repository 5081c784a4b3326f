package reason

// Why a router with a BGP session lacks the route of a VIP, or does not use it.
var (
	RoutesPending = &Reason{Code: "RoutesPending", Sentence: "the {node} has not sent its BGP routes yet",
		Remedy: "wait up to 5 seconds for it to connect to its routers"}
	NoPeerOfPool = &Reason{Code: "NoPeerOfPool", Sentence: "none of the BGPPeers in the pool's spec.bgpPeers (%s) selects the node",
		Remedy: "check that the names in spec.bgpPeers are correct, and that spec.nodeSelector of those BGPPeers matches the node"}
	NoExtendedNextHop = &Reason{Code: "NoExtendedNextHop", Sentence: "router %s does not accept an IPv6 next hop for IPv4 routes (RFC 8950)",
		Remedy: "enable it on the router (in FRR, capability extended-nexthop), or add IPv4 addresses to the link"}
	NoNextHop = &Reason{Code: "NoNextHop", Sentence: "the {node} has no address of the VIP's IP family to use as the next hop for router %s",
		Remedy: "add such an address to the interface that leads to the router"}
	FamilyInactive = &Reason{Code: "FamilyInactive", Sentence: "router %s does not accept routes of the VIP's IP family",
		Remedy: "on the router, activate this address family for the {node}s{ (see kubectl fairlead router-config)|}"}
	RouterIgnoresRoute = &Reason{Code: "RouterIgnoresRoute",
		Sentence: "router %s has received the route for %s, but does not forward traffic for that address to any {node}",
		Remedy: "allow the VIPs in the router's import filter{ (see kubectl fairlead router-config)|}. " +
			"If the router should prefer another site, ignore this"}
	BadAggregate = &Reason{Code: "BadAggregate",
		Sentence: "the pool's spec.aggregate is not used, because prefix %s %s. Each VIP is announced as a host route",
		Remedy:   "set a longer prefix length, or use other addresses"}
	PeerSelectsNoNode = &Reason{Code: "PeerSelectsNoNode", Sentence: "spec.nodeSelector does not match any node",
		Remedy: "compare the selector with the output of kubectl get nodes --show-labels"}
)
