package compat

import "github.com/fairlead/fairlead/pkg/model/reason"

// Verdict says what becomes of a setting beside another.
type Verdict uint8

const (
	// Refused means that the setting does not apply.
	Refused Verdict = iota
	// Warned means that both apply and break a promise. The Service's condition has the reason NotAsWished.
	Warned
	// Noted means that both apply with a loss that many Services do not mind. The message of the condition names it.
	Noted
)

// Rule judges the ports that have one of Setting, one of With, all of If and none of Unless.
type Rule struct {
	Setting, With, If, Unless Settings
	Verdict                   Verdict
	Effect                    reason.Effect // if the verdict is Warned
	Why                       *reason.Reason
	// InFile words a refusal for lb.yaml, whose fields are not those of a Service.
	InFile FileError
}

// FileError has the field of a frontend at which lb.yaml reports a refusal, and the remedy there.
type FileError struct{ Field, Remedy string }

func why(sentence, remedy string) *reason.Reason {
	return &reason.Reason{Sentence: sentence, Remedy: remedy}
}

// Table has all pairs that do not simply work. The first refusal of a setting is reported.
var Table = []Rule{
	{Setting: PortRange, With: ServiceProxy,
		Why: why("the service proxy knows no port ranges", "choose another forwarding mode than ServiceProxy")},
	{Setting: PortRange, With: ProxyProtocol, Why: why("the relay for the PROXY protocol takes no port ranges",
		"name the ports that need a header in annotation fairlead.dev/proxy-protocol, as in v2:80,443"),
		InFile: FileError{"proxyProtocol", "remove proxyProtocol or endPort"}},
	{Setting: PortRange, With: NodeBackends, Why: reason.RangeToNodes,
		InFile: FileError{"backends.kind", "list other machines in addresses"}},
	{Setting: PortRange | Egress, With: ConfigMap,
		Why: why("the annotation has no effect at an address of a ConfigMap", "give the Service type LoadBalancer")},
	{Setting: Egress, With: Isolated, Why: why("isolated datapaths have no egress", "run the speakers with --placement=host")},
	{Setting: Egress, With: Shared, Why: why("an address that namespaces share has no egress", "share it only within the namespace")},
	{Setting: ProxyProtocol, With: Isolated, Why: reason.RelayIsolated},
	{Setting: ECMP, With: Isolated, Why: why("isolated datapaths announce nothing by BGP", "run the speakers with --placement=host")},

	{Setting: Transparent, With: StaticBackends, Why: why("forwarding Transparent is for pods and nodes",
		"if the listed addresses have the VIP, use Direct or Tunnel, otherwise Masquerade")},
	{Setting: Transparent | DSR, With: Isolated,
		Why: why("forwarding %s does not work from an isolated network namespace", "run the speakers with --placement=host")},
	{Setting: Transparent, With: SourceHash | OtherScheduler, Unless: NodeBackends | Local,
		Why: why("forwarding Transparent needs scheduler mh, by which all nodes choose the same pod, and the scheduler is %s",
			"set mh, or forwarding Masquerade")},
	{Setting: Transparent | DSR, With: ProxyProtocol, Why: why("the relay's connections are masqueraded, and the header names the client", ""),
		InFile: FileError{"proxyProtocol", "remove proxyProtocol or forwarding"}},
	{Setting: Affinity | SourceHash, With: ProxyProtocol, Why: why("behind the relay for the PROXY protocol IPVS sees only one client",
		"remove sessionAffinity, and use another scheduler than sh"),
		InFile: FileError{"proxyProtocol", "remove affinitySeconds, and use another scheduler than sh"}},

	{Setting: ServiceProxy, With: ConfigMap, Why: why("the service proxy knows no addresses of ConfigMaps",
		"let Service %s ask for the address as one of type LoadBalancer")},
	{Setting: ServiceProxy, With: ProxyProtocol,
		Why: why("the service proxy writes no header of the PROXY protocol", "remove proxyProtocol, or choose Masquerade")},
	{Setting: NodeBackends | StaticBackends | SourceHash | OtherScheduler | LastResort, With: ServiceProxy,
		Why: why("the service proxy ignores backends, drainSeconds, healthCheck and scheduler", "remove them, or choose another forwarding mode")},

	{Setting: InternalTraffic, With: PortRange, Why: why("kube-proxy knows no port ranges", "")},
	{Setting: InternalTraffic, With: ProxyProtocol, Why: why("kube-proxy writes no header of the PROXY protocol", "")},
	{Setting: InternalTraffic, With: NodeBackends | StaticBackends, Why: why("the backends are of kind %s, and kube-proxy knows only pods", "")},
	{Setting: InternalTraffic, With: DSR, Why: why("kube-proxy would also take the packets that forwarding %s sends to a node", "")},
	// In iptables mode its chain KUBE-PROXY-FIREWALL drops each new connection that it has not translated.
	{Setting: InternalTraffic, With: SourceRanges,
		Why: why("the Service has source ranges, for which kube-proxy would drop the clients outside the cluster", "")},
	{Setting: InternalTraffic, With: LastResort, Why: why("kube-proxy would reject the clients of healthCheck.lastResort", "")},
	{Setting: InternalTraffic, With: ConfigMap, Why: why("kube-proxy knows no addresses of ConfigMaps", "")},
	{Setting: InternalTraffic, With: Isolated, Why: why("speakers run with --placement=isolated", "")},

	{Setting: Affinity, With: Local | OtherScheduler | ServiceProxy, If: ECMP, Unless: ProxyProtocol, Verdict: Warned, Effect: reason.NoAffinity,
		Why: why("routers that hash ports send a client to several nodes, and each chooses its own backend",
			"let the routers hash only addresses, or let Fairlead balance to all backends with scheduler mh")},
	{Setting: Affinity, With: Masquerade, If: ECMP | PortRange, Unless: Local, Verdict: Warned, Effect: reason.SeveralSources,
		Why: why("routers that hash ports send a client to several nodes, and servers such as for passive FTP refuse a second source IP",
			"let the routers hash only addresses, or choose a forwarding mode that keeps the source IP")},
	{Setting: Affinity, With: NodePorts, If: ECMP, Unless: ProxyProtocol, Verdict: Warned, Effect: reason.NoAffinity,
		Why: why("routers that hash ports send a client to several nodes, and kube-proxy takes each of them for another client",
			"let the routers hash only addresses, or choose backends of kind Pods")},
	{Setting: Egress, With: Masquerade, If: UDP | PortRange, Unless: Local, Verdict: Warned, Effect: reason.OtherSourcePort,
		Why: why("with Masquerade the client's flow occupies the port from which the pod sends to that client, as for RTP",
			"set externalTrafficPolicy Local, or forwarding Transparent")},
	{Setting: Gateway, With: ServiceProxy, If: Isolated, Verdict: Warned, Effect: reason.NoGateway,
		Why: why("beside an isolated datapath the replies of the service proxy ignore the gateway", "choose forwarding Masquerade")},

	{Setting: NodePorts, With: Local, Unless: ServiceProxy, Verdict: Noted,
		Why: why("with externalTrafficPolicy Local a NodePort drops connections until kube-proxy knows a new pod, "+
			"and pods behind it do not see their clients", "choose backends of kind Pods")},
	{Setting: PortRange, With: UDP, Unless: Egress | StaticBackends, Verdict: Noted,
		Why: why("datagrams that a pod sends first have the address of its node", "for RTP set annotation fairlead.dev/egress")},
	{Setting: PortRange, With: Affinity, If: UDP, Verdict: Noted,
		Why: why("a backend that fails loses its TCP connections together with its UDP flows", "")},
	{Setting: LastResort, With: PortRange, Verdict: Noted, Why: why("a last resort has one port, and serves no range", "")},
	{Setting: Egress, With: Local, Verdict: Noted, Why: why("with externalTrafficPolicy Local egress begins only when a pod is ready", "")},
	{Setting: InternalTraffic, With: Masquerade | Transparent, Unless: Local, Verdict: Noted,
		Why: why("kube-proxy masquerades the pods that connect to the VIP",
			"for ingress policies by podSelector use the cluster IP, or externalTrafficPolicy Local")},
}
