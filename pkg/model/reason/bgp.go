package reason

// Why a router with a BGP session lacks the route of a VIP, or does not use it.
var (
	RoutesPending = &Reason{Code: "RoutesPending", Sentence: "the {node} has not sent its routes yet",
		Remedy: "it waits for its routers, for 5 s at most"}
	NoPeerOfPool = &Reason{Code: "NoPeerOfPool", Sentence: "no BGPPeer in spec.bgpPeers of the pool (%s) applies to the node",
		Remedy: "compare the names with kubectl get bgppeers.fairlead.dev"}
	NoExtendedNextHop = &Reason{Code: "NoExtendedNextHop", Sentence: "router %s takes no IPv6 next hop for IPv4 routes (RFC 8950)",
		Remedy: "allow it there (FRR: capability extended-nexthop), or add IPv4 addresses to the link"}
	NoNextHop = &Reason{Code: "NoNextHop", Sentence: "the {node} has no address of the VIP's family for router %s",
		Remedy: "add one to the interface that leads there"}
	FamilyInactive = &Reason{Code: "FamilyInactive", Sentence: "router %s takes no routes of the VIP's family",
		Remedy: "activate the family for the {node}s there{ (kubectl fairlead router-config)|}"}
	RouterIgnoresRoute = &Reason{Code: "RouterIgnoresRoute",
		Sentence: "router %s has got the route of %s, and sends packets for it to no {node}",
		Remedy:   "let its filter admit the pool{ (kubectl fairlead router-config)|}, unless it should prefer another site"}
	BadAggregate = &Reason{Code: "BadAggregate",
		Sentence: "spec.aggregate of the pool: network %s %s, so each VIP has a route of its own",
		Remedy:   "choose a longer prefix or other addresses"}
	PeerSelectsNoNode = &Reason{Code: "PeerSelectsNoNode", Sentence: "spec.nodeSelector matches no node",
		Remedy: "compare it with kubectl get nodes --show-labels"}
)
