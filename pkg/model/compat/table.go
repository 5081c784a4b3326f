package compat

import "github.com/fairlead/fairlead/pkg/model/reason"

// Verdict is the outcome of combining two settings.
type Verdict uint8

const (
	// Refused means that Rule.Setting is rejected, and has no effect.
	Refused Verdict = iota
	// Warned means that both settings apply, but one of them does not work as documented. The Service's condition gets
	// the reason NotAsWished.
	Warned
	// Noted means that both settings apply, with a limitation that does not matter for many Services. Only the
	// condition's message mentions it.
	Noted
)

// Rule describes a combination of settings that has a restriction. Its first four fields are sets of settings. The rule
// applies to a port that uses at least one of the settings in Setting, at least one of those in With, all of those in
// If, and none of those in Unless.
type Rule struct {
	Setting, With, If, Unless Settings
	Verdict                   Verdict
	Effect                    reason.Effect // set only if the verdict is Warned
	Why                       *reason.Reason
	// InFile is the error to report for lb.yaml, whose field names differ from those of a Service.
	InFile FileError
}

// FileError names the lb.yaml frontend field at which a rejected combination is reported, and the remedy in lb.yaml's
// terms.
type FileError struct{ Field, Remedy string }

func why(sentence, remedy string) *reason.Reason {
	return &reason.Reason{Sentence: sentence, Remedy: remedy}
}

// Table lists every combination of settings that has a restriction. If several rules reject a setting, the first one is
// reported.
var Table = []Rule{
	{Setting: PortRange, With: ServiceProxy,
		Why: why("the service proxy does not support port ranges", "use a forwarding mode other than ServiceProxy")},
	{Setting: PortRange, With: ProxyProtocol, Why: why("the PROXY protocol does not work with port ranges",
		"list only the ports that need the header in the annotation fairlead.dev/proxy-protocol, for example v2:80,443"),
		InFile: FileError{"proxyProtocol", "remove proxyProtocol or endPort"}},
	{Setting: PortRange, With: NodeBackends, Why: reason.RangeToNodes,
		InFile: FileError{"backends.kind", "list the backend servers in addresses instead"}},
	{Setting: PortRange | Egress, With: ConfigMap,
		Why: why("the annotation has no effect on an address that is assigned through a ConfigMap", "change the Service's type to LoadBalancer")},
	{Setting: Egress, With: Isolated, Why: why("speakers with --placement=isolated do not support egress", "run the speakers with --placement=host")},
	{Setting: Egress, With: Shared, Why: why("an address that several namespaces share cannot be used as an egress IP", "share the address "+
		"only within the namespace")},
	{Setting: ProxyProtocol, With: Isolated, Why: reason.RelayIsolated},
	{Setting: ECMP, With: Isolated, Why: why("speakers with --placement=isolated do not support BGP", "run the speakers with --placement=host")},

	{Setting: Transparent, With: StaticBackends, Why: why("forwarding mode Transparent works only with pods and nodes as backends",
		"set the forwarding mode to Masquerade. If the backends have the VIP configured, you can also use Direct or Tunnel")},
	{Setting: Transparent | DSR, With: Isolated,
		Why: why("forwarding mode %s does not work in an isolated network namespace", "run the speakers with --placement=host")},
	{Setting: Transparent, With: SourceHash | OtherScheduler, Unless: NodeBackends | Local,
		Why: why("forwarding mode Transparent needs the scheduler mh, so that all nodes choose the same pod, but the scheduler is %s",
			"set the scheduler to mh, or set the forwarding mode to Masquerade")},
	{Setting: Transparent | DSR, With: ProxyProtocol, Why: why("connections with the PROXY protocol are always masqueraded, and the header "+
		"carries the client IP", ""),
		InFile: FileError{"proxyProtocol", "remove proxyProtocol or forwarding"}},
	{Setting: Affinity | SourceHash, With: ProxyProtocol, Why: why("with the PROXY protocol, all connections reach IPVS from Fairlead's "+
		"relay, so IPVS cannot tell clients apart by source IP",
		"remove sessionAffinity, and use a scheduler other than sh"),
		InFile: FileError{"proxyProtocol", "remove affinitySeconds, and use a scheduler other than sh"}},

	{Setting: ServiceProxy, With: ConfigMap, Why: why("the service proxy does not handle addresses that are assigned through a ConfigMap",
		"change Service %s to type LoadBalancer, and request the address in that Service")},
	{Setting: ServiceProxy, With: ProxyProtocol,
		Why: why("the service proxy does not support the PROXY protocol", "remove proxyProtocol, or set forwarding to Masquerade")},
	{Setting: NodeBackends | StaticBackends | SourceHash | OtherScheduler | LastResort, With: ServiceProxy,
		Why: why("kube-proxy or its replacement ignores the settings \"backends\", \"drainSeconds\", "+
			"\"healthCheck\" and \"scheduler\"", "remove these settings, or use another "+
			"forwarding mode")},

	{Setting: InternalTraffic, With: PortRange, Why: why("kube-proxy does not support port ranges", "")},
	{Setting: InternalTraffic, With: ProxyProtocol, Why: why("kube-proxy does not support the PROXY protocol", "")},
	{Setting: InternalTraffic, With: NodeBackends | StaticBackends, Why: why("the backends are of kind %s, but kube-proxy supports only pods", "")},
	{Setting: InternalTraffic, With: DSR, Why: why("kube-proxy would intercept the packets that forwarding mode %s sends to a node", "")},
	// In iptables mode, kube-proxy's chain KUBE-PROXY-FIREWALL drops every new connection that kube-proxy has not
	// translated.
	{Setting: InternalTraffic, With: SourceRanges,
		Why: why("the Service has spec.loadBalancerSourceRanges, so kube-proxy would drop clients from outside the cluster", "")},
	{Setting: InternalTraffic, With: LastResort, Why: why("kube-proxy would reject the connections that should go to healthCheck.lastResort", "")},
	{Setting: InternalTraffic, With: ConfigMap, Why: why("kube-proxy does not handle addresses that are assigned through a ConfigMap", "")},
	{Setting: InternalTraffic, With: Isolated, Why: why("speakers run with --placement=isolated", "")},

	{Setting: Affinity, With: Local | OtherScheduler | ServiceProxy, If: ECMP, Unless: ProxyProtocol, Verdict: Warned, Effect: reason.NoAffinity,
		Why: why("routers that include ports in their ECMP hash send one client's connections to different nodes, "+
			"and each node chooses its own backend",
			"configure the routers to hash only IP addresses, or use externalTrafficPolicy Cluster with the scheduler mh and a forwarding "+
				"mode other than ServiceProxy")},
	{Setting: Affinity, With: Masquerade, If: ECMP | PortRange, Unless: Local, Verdict: Warned, Effect: reason.SeveralSources,
		Why: why("routers that include ports in their ECMP hash send one client's connections to different nodes, "+
			"and each node masquerades them with its own source IP. Some servers, such as passive FTP servers, reject a client whose IP changes",
			"configure the routers to hash only IP addresses, or use a forwarding mode that preserves the client IP")},
	{Setting: Affinity, With: NodePorts, If: ECMP, Unless: ProxyProtocol, Verdict: Warned, Effect: reason.NoAffinity,
		Why: why("routers that include ports in their ECMP hash send one client's connections to different nodes, "+
			"and kube-proxy treats each node as a different client",
			"configure the routers to hash only IP addresses, or use backends of kind Pods")},
	{Setting: Egress, With: Masquerade, If: UDP | PortRange, Unless: Local, Verdict: Warned, Effect: reason.OtherSourcePort,
		Why: why("in forwarding mode Masquerade, the pod's source port is already in use by the client's incoming UDP flow, "+
			"so NAT picks another one. This can break protocols such as RTP",
			"set externalTrafficPolicy to Local, or set the forwarding mode to Transparent")},
	{Setting: Gateway, With: ServiceProxy, If: Isolated, Verdict: Warned, Effect: reason.NoGateway,
		Why: why("with --placement=isolated, replies that kube-proxy or its replacement forwards do not use the "+
			"pool's gateway", "set forwarding to Masquerade")},

	{Setting: NodePorts, With: Local, Unless: ServiceProxy, Verdict: Noted,
		Why: why("with externalTrafficPolicy Local, a NodePort drops connections until kube-proxy learns of a new pod, and the pods do not "+
			"see client IPs", "use backends of kind Pods")},
	{Setting: Affinity, With: Transparent, Unless: Local | NodeBackends, Verdict: Noted,
		Why: why("forwarding mode Transparent cannot keep sessionAffinity when pods are added or removed. For example, a third pod "+
			"takes a third of the clients", "if that matters more than the client's IP, remove the forwarding mode from "+
			"the Service and the pool. With BGP, also remove egress and the pool's aggregate")},
	{Setting: Affinity, With: Masquerade, If: ECMP, Unless: Local | NodeBackends | StaticBackends | ProxyProtocol, Verdict: Noted,
		Why: why("connections with sessionAffinity are masqueraded, and each node remembers only the clients that it has seen. "+
			"After pods were added, another node can choose another pod",
			"configure the routers to hash only IP addresses, or set the pool's maxAnnouncers to 1")},
	{Setting: PortRange, With: UDP, Unless: Egress | StaticBackends, Verdict: Noted,
		Why: why("UDP flows that a pod starts use the node's address as their source IP", "for RTP, set the annotation fairlead.dev/egress")},
	{Setting: PortRange, With: Affinity, If: UDP, Verdict: Noted,
		Why: why("when a backend fails, Fairlead drops its TCP connections as well as its UDP flows", "")},
	{Setting: LastResort, With: PortRange, Verdict: Noted, Why: why("healthCheck.lastResort has a single port, so it is not used for "+
		"a port range", "")},
	{Setting: Egress, With: Local, Verdict: Noted, Why: why("with externalTrafficPolicy Local, a pod uses the VIP as source IP for outgoing "+
		"connections only after the pod is ready", "")},
	{Setting: InternalTraffic, With: Masquerade | Transparent, Unless: Local, Verdict: Noted,
		Why: why("kube-proxy hides the source IP of pods that connect to the VIP",
			"if an ingress NetworkPolicy selects these pods, connect to the cluster IP instead, or set externalTrafficPolicy to Local")},
}
