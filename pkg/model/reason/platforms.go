package reason

const (
	excludeOnTalos = `exclude the pool, as in "!192.0.2.16/28", in kubelet's nodeIP.validSubnets and in ` +
		"cluster.etcd.advertisedSubnets (docs/start/recipes.md#talos)"
	forFloatingIP = "if a provider routes it to one node (floating IP), set forwarding: ServiceProxy in the pool"
)

// ExternalIPsDeprecated ends any advice that names spec.externalIPs.
const ExternalIPsDeprecated = " (Kubernetes 1.36 deprecates externalIPs)"

// What platforms do to pools and VIPs.
var (
	TalosMayTake = &Reason{Code: "TalosMayTake", Severity: Note,
		Sentence: "Talos gives kubelet and etcd the lowest address of a node, and %s is below that of node %s",
		Remedy:   "unless you have done so, " + excludeOnTalos}
	KubeletTook = &Reason{Code: "KubeletTook",
		Sentence: "the Node has VIP %s as its address, where the ports of kubelet and etcd are closed",
		Remedy:   "start kubelet with --node-ip, or on Talos " + excludeOnTalos}
	OnlyNodeAddresses = &Reason{Code: "OnlyNodeAddresses", Sentence: "no Service gets %s, which belongs to nodes",
		Remedy: "take unused addresses, or serve it by a hostPort of the pods or by spec.externalIPs" + ExternalIPsDeprecated}
	OutsideNetworks = &Reason{Code: "OutsideNetworks", Sentence: "%s is in no network of a node",
		Remedy: "check spec.addresses; " + forFloatingIP + ", and name the interface in spec.interfaces"}
	UnreportedInterfaces = &Reason{Code: "UnreportedInterfaces", Severity: Note,
		Sentence: "no node reports a network on %s",
		Remedy:   "check spec.interfaces; speakers report an interface without a network only once a VIP needs it"}
	NoCommonLink = &Reason{Code: "NoCommonLink",
		Sentence: "the address is in no network of holder %s, and other {node}s do not reach it by ARP or NDP",
		Remedy:   forFloatingIP + "; otherwise check the VLAN and the switch"}
)

// CiliumUnread is also why Transparent uses SNAT on such a node.
var CiliumUnread = note("CiliumUnread",
	"the settings of Cilium are unreadable (kube-system/cilium-config is missing or forbidden), so answers of pods may miss Fairlead's NAT",
	"if Cilium runs in another namespace, copy that ConfigMap to kube-system; otherwise restore the Role fairlead-speaker-cilium")
