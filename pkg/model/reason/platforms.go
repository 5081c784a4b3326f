package reason

import "github.com/fairlead/fairlead/pkg/version"

var excludeOnTalos = `exclude the pool, as in "!192.0.2.16/28", in kubelet's nodeIP.validSubnets and in ` +
	version.LinkDocs("etcd's advertisedSubnets (docs/start/recipes.md#talos)")

const forFloatingIP = "if the address is a floating IP that a provider routes to one node, set spec.forwarding of the VIPPool to ServiceProxy"

// ExternalIPsDeprecated must be appended to any advice that recommends spec.externalIPs.
const ExternalIPsDeprecated = " (Kubernetes 1.36 deprecates externalIPs)"

// Problems of pools and VIPs that are specific to a platform, such as Talos or a hosting provider with floating IPs.
var (
	TalosMayTake = &Reason{Code: "TalosMayTake", Severity: Note,
		Sentence: "Talos uses a node's lowest IP address for kubelet and etcd, and %s is lower than the address of node %s",
		Remedy:   "if you have not done so yet, " + excludeOnTalos}
	KubeletTook = &Reason{Code: "KubeletTook",
		Sentence: "the Node uses VIP %s as its InternalIP, but Fairlead blocks the ports of kubelet and etcd on a VIP",
		Remedy:   "start kubelet with --node-ip. On Talos, " + excludeOnTalos}
	OnlyNodeAddresses = &Reason{Code: "OnlyNodeAddresses", Sentence: "%s cannot be allocated, because the nodes use these addresses",
		Remedy: "use free addresses in spec.addresses. To serve on a node's own address, use a hostPort or the Service's " +
			"spec.externalIPs" + ExternalIPsDeprecated}
	OutsideNetworks = &Reason{Code: "OutsideNetworks", Sentence: "%s is outside the subnets of all nodes",
		Remedy: "correct spec.addresses. If it is a floating IP, set spec.forwarding to ServiceProxy and set spec.interfaces"}
	// MaybeFloating is advice for an address range that may be a hosting provider's floating IP. It states no cause,
	// because it is printed after the reason UnusableRange, which does.
	MaybeFloating = &Reason{Code: OutsideNetworks.Code,
		Sentence: "if %s is a floating IP that a provider routes to one node, set spec.forwarding to ServiceProxy and set spec.interfaces"}
	UnreportedInterfaces = &Reason{Code: "UnreportedInterfaces", Severity: Note,
		Sentence: "no node reports a subnet on interface %s",
		Remedy: "check spec.interfaces of the VIPPool. If the interface has no IP address, you can ignore this message. " +
			"Speakers only report such an interface once a VIP uses it"}
	NoCommonLink = &Reason{Code: "NoCommonLink",
		Sentence: "the address is outside the subnets of {node} %s, which holds it, and other {node}s cannot reach it by ARP or NDP",
		Remedy:   "{" + forFloatingIP + ". Otherwise |}check the VLAN and the switch"}
)

// NoHandoverModule reports a missing kernel module of model.HandoverModules.
var NoHandoverModule = note("NoHandoverModule",
	"planned moves to and from this node reset open connections, because its kernel does not have the module %[1]s",
	"run modprobe %[1]s on the node. On Talos, add the module to machine.kernel.modules")

// MicroK8sRestarts reports a VIP that has to be on its interface, on the only node of a MicroK8s cluster.
var MicroK8sRestarts = note("MicroK8sRestarts",
	"MicroK8s restarts all containers whenever an address such as VIP %s appears on the node's interface or leaves it, "+
		"unless that check is turned off",
	"to turn it off, run on the node: sudo touch /var/snap/microk8s/current/var/lock/no-cert-reissue")

// CalicoOpensNodePorts reports a VIP that is a local address beside Calico's eBPF data plane. The second argument is the VIP
// as a CIDR.
var CalicoOpensNodePorts = &Reason{Code: "CalicoOpensNodePorts",
	Sentence: "Calico's eBPF data plane serves all NodePorts at %s, regardless of source ranges",
	Remedy:   "add %s to spec.bpfExcludeCIDRsFromNAT of FelixConfiguration default"}

// CiliumUnread reports that Cilium's configuration cannot be read. Forwarding mode Transparent falls back to SNAT on
// such a node.
var CiliumUnread = note("CiliumUnread",
	"ConfigMap kube-system/cilium-config is missing or cannot be read, so Fairlead cannot tell whether Cilium's settings make replies from "+
		"pods bypass Fairlead's NAT",
	"if Cilium runs in another namespace, copy that ConfigMap to kube-system. Otherwise restore the Role fairlead-speaker-cilium")

// RestartCilium must follow each advice to change a Helm value of Cilium, because Helm does not restart its agents.
const RestartCilium = "run kubectl -n kube-system rollout restart daemonset/cilium"

// Problems of a node with Cilium.
var (
	CiliumNeedsRestart = note("CiliumNeedsRestart",
		"ConfigMap kube-system/cilium-config has changed, but Cilium's agent still runs with its old settings, so Fairlead keeps its fallbacks",
		RestartCilium)
	CiliumOpensNodePorts = fault("CiliumOpensNodePorts",
		"Cilium serves all NodePorts at VIP %s, regardless of source ranges, because its setting nodePort.addresses (%s) includes that address",
		"in Cilium's Helm values, remove nodePort.addresses, or limit it to the nodes' own addresses. Then "+RestartCilium)
)
