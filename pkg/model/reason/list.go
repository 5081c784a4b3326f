package reason

import "github.com/fairlead/fairlead/pkg/api/v1alpha1"

// The effects on clients.
const (
	announced = "is announced"
	silent    = "does not answer"
	refusing  = "refuses connections"
)

// Codes that only Services have.
const codeNotAnnounced = "NotAnnounced"

const excludeFromPool = "{exclude it from the pool (VIPPool spec.exclude, with spec.reclaim: Reassign)|use another address for the VIP}"

// A VIP without a problem.
var (
	Announced = &Reason{Code: v1alpha1.VIPReasonAnnounced, Effect: announced, Sentence: "node %s announces it on %s"}
	Routed    = &Reason{Code: v1alpha1.VIPReasonAnnounced, Effect: announced,
		Sentence: "its nodes announce it by BGP (kubectl fairlead why lists them)"}
)

// Why no node announces a VIP.
var (
	NotAnnounced = &Reason{Code: codeNotAnnounced, Effect: silent, Sentence: "no speaker has announced it",
		Remedy: "look whether the pods of DaemonSet fairlead-speaker run"}
	NoHolder = &Reason{Code: codeNotAnnounced, Effect: silent, Sentence: "no {node} holds it",
		Remedy: "kubectl fairlead status shows whether the speakers work"}
	HolderLost = &Reason{Code: codeNotAnnounced, Effect: silent, Sentence: "no node holds it. Last holder %s: %s"}
	NotYet     = &Reason{Code: codeNotAnnounced, Effect: silent + " yet",
		Sentence: "node %s is the holder but has not announced the address yet"}
	NotBound    = &Reason{Code: v1alpha1.VIPReasonFailed, Effect: silent, Sentence: "holder %s cannot bind it: %s"}
	NotMapped   = &Reason{Code: v1alpha1.VIPReasonNotMapped, Effect: silent, Sentence: "%s"}
	PortMissing = &Reason{Code: codeNotAnnounced, Effect: silent + " at every port",
		Sentence: "no controller has added port %s of the Service to the VIP",
		Remedy:   "kubectl fairlead status shows whether a controller works, and whether it refuses the port"}
	// The detail of NoCandidate and NoAnnouncer lists the nodes, each with its reason and remedy.
	NoCandidate = &Reason{Code: v1alpha1.VIPReasonNoCandidate, Effect: silent, Sentence: "no {node} can hold it: %s"}
	NoAnnouncer = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent, Sentence: "no {node} can announce it: %s"}
	NoLocalPod  = &Reason{Code: v1alpha1.VIPReasonNoLocalPod, Effect: silent,
		Sentence: "spec.externalTrafficPolicy is Local, and no node that could hold the address has a ready pod of the Service",
		Remedy:   "start a pod on such a node, or set the policy to Cluster"}
	// NoLocalEndpoint is for a Service without a selector, whose endpoints may lack the optional nodeName.
	NoLocalEndpoint = &Reason{Code: v1alpha1.VIPReasonNoLocalPod, Effect: silent,
		Sentence: "spec.externalTrafficPolicy is Local, and no ready endpoint has the nodeName of a node that could hold the address",
		Remedy:   "the Service has no spec.selector, so write its endpoints with such a nodeName, or set the policy to Cluster"}
	LeftPool = &Reason{Code: v1alpha1.VIPReasonNoCandidate, Effect: silent,
		Sentence: "no node can hold it, and VIPPool %s no longer covers it",
		Remedy:   "name another address in the Service's annotation fairlead.dev/addresses, or name none and set spec.reclaim: Reassign in the pool"}
	NodeAddress = &Reason{Code: v1alpha1.VIPReasonNodeAddress, Effect: silent, Sentence: "no {node} announces %s, which is %s",
		Remedy: "use another address for the VIP"}
)

// What keeps a pool from working, before any Service has one of its addresses.
var (
	AllExcluded = &Reason{Code: "AllExcluded", Sentence: "no node can serve a VIP, because all have the label %[1]s",
		Remedy: "run kubectl label nodes --all %[1]s- (on Talos, remove it from machine.nodeLabels or KubeNodeConfig, or it returns)"}
	UnusableRange = &Reason{Code: "UnusableRange", Sentence: "no node can serve %s: %s"}
	SharedIPVS    = &Reason{Code: "SharedIPVS", Severity: Note,
		Sentence: "kube-proxy runs in ipvs mode, where it deletes the IPVS services of other programs",
		Remedy: "set spec.forwarding: ServiceProxy in the pools, unless kube-proxy has all pools in ipvs.excludeCIDRs, " +
			"and nodePortAddresses: [primary]"}
)

// The Leases do not show whether a VIP answers. A holder serves on without the API server.
var (
	Unconfirmed = &Reason{Code: codeNotAnnounced, Effect: "is in an unknown state",
		Sentence: "node %s held it last and may still serve it, but %s",
		Remedy:   "try the address from a client"}
	WritesRefused = &Reason{Code: codeNotAnnounced, Effect: Unconfirmed.Effect,
		Sentence: "the API server refuses writes (%s), so speakers cannot report, and nodes keep their VIPs",
		Remedy:   "look at etcd and at the admission webhooks"}
	BoundNowhere = &Reason{Code: codeNotAnnounced, Effect: "may not answer",
		Sentence: "its last holder is node %s, and no living speaker reports that it has the address",
		Remedy:   "kubectl fairlead status shows whether the speakers work"}
	Unbound = &Reason{Code: codeNotAnnounced, Effect: "may not answer", Sentence: "node %s is the holder but lacks the address",
		Remedy: "see the log of its speaker"}
	HolderUnheard = &Reason{Code: codeNotAnnounced, Effect: "may not answer",
		Sentence: "node %[1]s gets no ARP or NDP answer from holder %[2]s on %[3]s",
		Remedy:   "check the cable, the switch port and the VLAN of %[2]s, and turn port isolation off: with it two nodes may announce the VIP"}
	LinkSilent = &Reason{Code: "LinkSilent", Sentence: "no host answers its ARP or NDP probes on %s, so it takes no VIP over there",
		Remedy: "check its cable, its switch port and the VLAN"}
)

// Why no router knows a VIP by BGP.
var (
	// NoPeer is no fault, because a network plugin or a static route may lead to the VIP. A BGPPeer would take the
	// plugin's session, and with it the routes to the pods.
	NoPeer = &Reason{Code: v1alpha1.VIPReasonNoBGPPeer, Severity: Note, Effect: "is set up on the nodes",
		Sentence: "Fairlead announces no route, because no node has a BGPPeer",
		Remedy: "if another program of the nodes, such as Calico or Cilium, peers with the router, let it announce the pool; " +
			"only without such a program or a static route, add a BGPPeer (docs/tasks/bgp.md)"}
	NoSession = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent,
		Sentence: "no router knows it, because no node has a BGP session",
		Remedy:   "see kubectl get bgppeers.fairlead.dev"}
	NoRoute     = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent, Sentence: "no router knows it, because no {node} announces it"}
	AllWithhold = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent, Sentence: "no {node} announces it: %s"}
	Isolated    = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent, Sentence: "isolated datapaths serve no VIP by BGP",
		Remedy: "run the speakers with --placement=host"}
	RouteUnused = &Reason{Code: v1alpha1.VIPReasonNoRoute, Effect: silent + " here", Sentence: "%s, but no router uses the route",
		Remedy: "let the router's filter admit the pool{ (kubectl fairlead router-config)|}"}
)

// Another host has the address. The details are the address, and the hosts.
var (
	Taken = &Reason{Code: v1alpha1.VIPReasonConflict, Effect: "reaches another host",
		Sentence: "another host uses address %s: %s; the VIP is not announced until the address is free",
		Remedy:   "remove the address from that host, or " + excludeFromPool + ifProxyARP}
	Contested = &Reason{Code: v1alpha1.VIPReasonConflict, Effect: "reaches another host for some clients",
		Sentence: "another host uses address %s: %s; the VIP is announced and defended, but some clients may reach the other host",
		Remedy:   Taken.Remedy}
	Occupied = &Reason{Code: v1alpha1.VIPReasonConflict, Effect: Taken.Effect, Sentence: Taken.Sentence,
		Remedy: "remove the address from that host, or use an address outside the networks of the {node}s" + ifProxyARP}
	Shadowed = &Reason{Code: v1alpha1.VIPReasonConflict, Effect: Contested.Effect,
		Sentence: "another host uses address %s: %s; the VIP stays announced by BGP, and the {node}s do not reach the other host",
		Remedy:   Occupied.Remedy}
)

// UsesAddress names one of these hosts.
var UsesAddress = &Reason{Sentence: "host %s uses it (heard on %s of {node} %s)"}

// A VIP is announced, and has no ready backend. The first detail names the ports, unless all are meant.
var (
	NoBackend = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: "no backend is ready%s",
		Remedy: "look at the pods of the Service, and at the health check"}
	NoPod = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: NoBackend.Sentence,
		Remedy: "start pods with spec.selector %q, or correct the selector"}
	NoPodOrPort = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: NoBackend.Sentence,
		Remedy: "start pods with spec.selector %q and a port named %q, or correct the selector or spec.ports[].targetPort"}
	NoSelector = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: NoBackend.Sentence,
		Remedy: "the Service has no spec.selector: add one, or create an EndpointSlice with label kubernetes.io/service-name=%s"}
	NoFamily = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing,
		Sentence: "the Service has no %[1]s endpoints, because its spec.ipFamilies lacks %[1]s",
		Remedy: "set its spec.ipFamilyPolicy to PreferDualStack, which needs a dual-stack cluster, or map an address of its family. " +
			"A VIPPool with backends of kind Static needs no endpoints"}
	NoNodeAddress = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing,
		Sentence: "the {Nodes list|file's hosts have} no %[1]s address, so {no node and no pod on a node's network|no host} can be a backend",
		Remedy:   "{start each kubelet with both of its addresses, as in --node-ip=192.0.2.1,2001:db8::1|list the servers' %[1]s addresses as backends}"}
	OnlyDummy = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing,
		Sentence: "the only endpoint is the dummy of Cilium's Gateway or Ingress, whose connections only Cilium can take",
		Remedy:   "set forwarding ServiceProxy in the pool, or allowServiceProxy there and annotation fairlead.dev/forwarding: ServiceProxy"}
	NoTargetPort = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: NoBackend.Sentence,
		Remedy: "correct spec.ports[].targetPort, which the ready pods do not have"}
	// With whenAllFail Open, connections go to backends that fail their checks.
	AllDown = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: "may not answer",
		Sentence: "no backend is ready and passes its health check%s",
		Remedy:   "look at the backends, and at the events of the VIP, which name each failed check"}
	AllClosed = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: AllDown.Sentence, Remedy: AllDown.Remedy}
	NoServer  = &Reason{Code: v1alpha1.VIPReasonNoBackend, Effect: refusing, Sentence: NoBackend.Sentence,
		Remedy: "look at the health check and at the backends of kind %s {that the VIPPool or the annotations of the Service name|in the file}"}
)

// Why a node does not hold a VIP, or announces it only if no other node is left. These reasons are
// details of others.
var (
	NoSpeaker = &Reason{Code: "NoSpeaker", Sentence: "no speaker runs there",
		Remedy: "see the node's pod of DaemonSet fairlead-speaker, or without one kubectl describe daemonset fairlead-speaker " +
			"in Fairlead's namespace"}
	Excluded   = &Reason{Code: "Excluded", Sentence: "label %s", Remedy: "remove the label"}
	Unselected = &Reason{Code: "Unselected", Sentence: "spec.nodeSelector of VIPPool %s does not match its labels",
		Remedy: "label the node"}
	BadSelector = &Reason{Code: "BadSelector", Sentence: "spec.nodeSelector of VIPPool %s cannot be read: %v",
		Remedy: "correct the selector"}
	NotReady   = &Reason{Code: "NotReady", Sentence: "the node is not Ready", Remedy: "see kubectl describe node"}
	Cordoned   = &Reason{Code: "Cordoned", Sentence: "the node is cordoned", Remedy: "end that by kubectl uncordon"}
	NoPodThere = &Reason{Code: "NoPodThere", Sentence: "no ready pod of Service %s runs there (externalTrafficPolicy Local)",
		Remedy: "start one"}
	Idle = &Reason{Code: "Withdrawn", Sentence: "no backend is ready (withdrawWithoutBackends)",
		Remedy: "look at the pods and their health checks"}
	Rests   = &Reason{Code: "Rests", Sentence: "its speaker rests, and joins the roster when the node is needed"}
	Spare   = &Reason{Code: "Spare", Sentence: "it is not on the roster, and rests when it holds nothing"}
	Surplus = &Reason{Code: "MaxAnnouncers", Sentence: "spec.maxAnnouncers of VIPPool %s is reached"}
	NoIPVS  = &Reason{Code: "NoIPVS", Sentence: "its kernel has no IPVS",
		Remedy: "set forwarding ServiceProxy in the pool, or load module ip_vs and restart the speaker"}
	NoMaglev = &Reason{Code: "NoMaglev", Sentence: "its kernel lacks the IPVS scheduler mh",
		Remedy: "set %s in the pool, or load module ip_vs_mh"}
	// The detail of Misplaced is an error that has its remedy.
	Misplaced = &Reason{Code: "NoInterface", Sentence: "%v"}
)

// What only the node knows. Its heartbeat tells the others, in the words of the finding.
var (
	// The detail of Refused is the kernel's error, which has its remedy.
	Refused = &Reason{Code: v1alpha1.VIPReasonFailed, Sentence: "{its speaker|fairlead-lb} could not program the VIP: %v"}
	// Unfit stands for any of these reasons if the heartbeat has no room for it, or is of an older speaker.
	Unfit = &Reason{Code: v1alpha1.VIPReasonFailed, Sentence: "its speaker could not program the VIP",
		Remedy: "see the events of the VIP"}
)

// What may harm the VIPs of a node, although the node serves them.
var (
	Unheard = &Reason{Code: "KeepalivesUnanswered",
		Sentence: "its peer keepalives get no answer from %[1]s, so a failover takes seconds longer",
		Remedy:   "open UDP port %[2]d between the nodes, and give all speakers the same --gossip-port"}
	DeadNode = &Reason{Code: "NodeDead",
		Sentence: "node %[1]s is dead: it has stopped answering pings, shuts down or boots, so new connections go to other backends if there are any",
		Remedy:   "check the power and the network of %[1]s; if it runs, let its firewall admit ICMP echo from the nodes"}
	PodNetworkCut = &Reason{Code: "PodNetworkCut", Sentence: "node %[1]s does not reach the pods of %[2]s, although the nodes run",
		Remedy: "look at the network plugin and the routes of %[1]s, and let firewalls admit ICMP echo and the port of an " +
			"overlay such as VXLAN between these nodes"}
	Firewall = note("InputFirewall", "its firewall (%s) drops packets that no rule accepts",
		"a rule must accept packets to the VIPs, which {kubectl fairlead|fairlead-lb} test finds out")
	Blocked = note("BlockedVIP", "its firewall has a rule that drops or rejects packets to %[1]s, in %[2]s",
		"{kubectl fairlead|fairlead-lb} test %[1]s finds out whether clients meet it")
	KeepsFailing = &Reason{Code: "KeepsFailing", Sentence: "its speaker keeps failing: %s"}
	Bypassed     = &Reason{Code: "PolicyBypass", Severity: Note,
		Sentence: "the network plugin may enforce no NetworkPolicy for its pods: %s"}
	CalicoMayTake = &Reason{Code: "CalicoMayTake", Severity: Note,
		Sentence: "node %s has this VIP on a dummy device, and Calico takes it for the node's address " +
			"at its next start if IP_AUTODETECTION_METHOD is cidr=…",
		Remedy: "with that method, change to kubernetes-internal-ip, or leave the VIPs out of the cidr"}
	CalicoTook = &Reason{Code: "CalicoTook",
		Sentence: "Calico has taken VIP %s for the node's address, so pods of other nodes may not reach its pods",
		Remedy:   "set Calico's IP_AUTODETECTION_METHOD=kubernetes-internal-ip, and restart calico-node"}
	OffLink = &Reason{Code: "OffLink", Severity: Note,
		Sentence: "the address is in no network of %s, so only clients with a route to this link reach it",
		Remedy:   "give the router such a route, or take addresses of the {node}s' network"}
)

// ifProxyARP ends the remedy for an address conflict, because no probe tells such a router from a user of the address.
const ifProxyARP = "; if that host is a router with proxy ARP, set conflictDetection: false in the chart or in lb.yaml " +
	"(the speaker's --no-conflict-detection)"
