package sysctl

import (
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// setting is a sysctl with the value that Fairlead writes. Always create a setting with registerSetting, so that List includes
// it.
type setting struct {
	path             string // below /proc/sys/net
	value            string
	reason           string // the reason; the check command and error messages print it
	appliesWhen      string // when the value is written
	sideEffect       string // what changes for traffic that does not belong to a VIP
	missingFileCause string // the cause if the file is missing
}

// anyInterface stands for the name of an interface in a path: see setting.forInterface.
const anyInterface = "IFACE"

// forInterface returns the setting for one interface.
func (s setting) forInterface(name string) setting {
	s.path = strings.Replace(s.path, anyInterface, name, 1)
	return s
}

// Entry describes a sysctl that Fairlead sets, for docs/reference/sysctls.md.
type Entry struct {
	Name, Value, When, Reason, Effect string
	// Stays says that Undo does not restore the original value.
	Stays bool
}

var declared []setting

func registerSetting(s setting) setting {
	declared = append(declared, s)
	return s
}

// List returns all sysctls that Fairlead can set, in the order of this file.
func List() (entries []Entry) {
	for _, s := range declared {
		entries = append(entries, Entry{
			Name: sysctlName(s.path), Value: s.value, When: s.appliesWhen, Reason: s.reason, Effect: s.sideEffect, Stays: podsMayDependOn(s.path),
		})
	}
	return entries
}

// Causes of missing files.
const (
	noIPVS      = "IPVS is not loaded in this network namespace. Run modprobe ip_vs"
	noConntrack = "connection tracking is not loaded. Run modprobe nf_conntrack"
)

// Texts that several settings share.
const (
	always       = "always"
	withIPVS     = "with IPVS"
	withProxyNDP = "on the interface of an IPv6 VIP, in Layer 2 mode or with `--placement=isolated`"
	withLoop     = "while a local pod is a backend"
	withTunnels  = "whenever Fairlead sets `arp_ignore`, or when the node receives traffic in forwarding mode `Transparent`"
	insideLinks  = "in the network namespace of `--placement=isolated`, on the interfaces `all` and `fl-d`"
	noEffect     = "none"
	allOfIPVS    = "applies to all IPVS services"
)

// The sysctls of every node (linux/Documentation/networking/ip-sysctl.rst, nf_conntrack-sysctl.rst, ipvs-sysctl.rst).
var (
	forwarding4 = registerSetting(setting{
		path: "ipv4/ip_forward", value: "1", appliesWhen: always,
		reason:     "packets are forwarded to backends",
		sideEffect: "the node routes all IPv4 packets that its firewall allows",
	})
	liberalConntrack = registerSetting(setting{
		path: "netfilter/nf_conntrack_tcp_be_liberal", value: "1", appliesWhen: always, missingFileCause: noConntrack,
		reason:     "conntrack must accept connections that move here from another node after a failover",
		sideEffect: "conntrack no longer marks TCP packets outside the window as `INVALID`, except resets, so firewalls do not drop them as invalid",
	})
	// kube-proxy sets the same value (--conntrack-tcp-timeout-close-wait).
	halfClosed = registerSetting(setting{
		path: "netfilter/nf_conntrack_tcp_timeout_close_wait", value: "3600", missingFileCause: noConntrack,
		appliesWhen: "only if the sysctl still has the kernel's default of " + halfClosedDefault,
		reason:      "half-closed connections stay open",
		sideEffect:  "conntrack keeps every half-closed connection for an hour, as with kube-proxy",
	})
	ipvsConntrack = registerSetting(setting{
		path: "ipv4/vs/conntrack", value: "1", appliesWhen: withIPVS, missingFileCause: noIPVS,
		reason:     "SNAT needs conntrack entries",
		sideEffect: "connections to the IPVS services of other programs also get conntrack entries",
	})
	sloppyTCP = registerSetting(setting{
		path: "ipv4/vs/sloppy_tcp", value: "1", appliesWhen: withIPVS, missingFileCause: noIPVS,
		reason:     "connections continue when a VIP moves",
		sideEffect: "the IPVS services of other programs also accept TCP connections whose SYN they have not seen",
	})
	reuseMode = registerSetting(setting{
		path: "ipv4/vs/conn_reuse_mode", value: "1", appliesWhen: withIPVS, missingFileCause: noIPVS,
		reason: "a new connection that reuses a client's source port must be load balanced again", sideEffect: allOfIPVS,
	})
	expireAffinity = registerSetting(setting{
		path: "ipv4/vs/expire_quiescent_template", value: "1", appliesWhen: withIPVS, missingFileCause: noIPVS,
		reason: "session affinity ends when a backend drains", sideEffect: allOfIPVS,
	})
	expireConnections = registerSetting(setting{
		path: "ipv4/vs/expire_nodest_conn", value: "1", missingFileCause: noIPVS,
		appliesWhen: "with IPVS, [at certain times](#expire_nodest_conn)",
		reason:      "connections to a removed backend are closed", sideEffect: allOfIPVS,
	})
	keepConnections = registerSetting(setting{
		path: "ipv4/vs/expire_nodest_conn", value: "0", appliesWhen: "at all other times", missingFileCause: noIPVS,
		reason: "connections survive if another program empties IPVS", sideEffect: allOfIPVS,
	})
	strictSCTP = registerSetting(setting{
		path: "ipv4/vs/sloppy_sctp", value: "0", appliesWhen: withIPVS, missingFileCause: noIPVS,
		reason: "SCTP associations must be aborted when their pod stops", sideEffect: allOfIPVS,
	})
)

// The sysctls of IPv6.
var (
	forwarding6 = registerSetting(setting{
		path: "ipv6/conf/all/forwarding", value: "1", appliesWhen: "when the node gets its first IPv6 VIP, or with `--placement=isolated`",
		reason:     "packets are forwarded to the backends of IPv6 VIPs",
		sideEffect: "the node routes all IPv6 packets that its firewall allows, and [new interfaces ignore router advertisements](#router-advertisements)",
	})
	acceptAdvertisements = registerSetting(setting{
		path: "ipv6/conf/IFACE/accept_ra", value: "2",
		appliesWhen: "before IPv6 forwarding is turned on, on interfaces that accept router advertisements",
		reason:      "router advertisements are accepted while forwarding",
		sideEffect:  "the node keeps the addresses and routes that it learned from router advertisements",
	})
	interfaceForwarding6 = registerSetting(setting{
		path: "ipv6/conf/IFACE/forwarding", value: "1", appliesWhen: withProxyNDP,
		reason:     "proxy NDP works only on an interface that forwards",
		sideEffect: "the node sets the router flag in its IPv6 neighbor advertisements. This sysctl alone does not make the node forward packets",
	})
	proxyNDP = registerSetting(setting{
		path: "ipv6/conf/IFACE/proxy_ndp", value: "1", appliesWhen: withProxyNDP,
		reason:     "neighbor solicitations for VIPs are answered",
		sideEffect: "proxy NDP entries that other programs added to the interface also become active",
	})
	proxyDelay6 = registerSetting(setting{
		path: "ipv6/neigh/IFACE/proxy_delay", value: "0", appliesWhen: withProxyNDP,
		reason: "proxy NDP answers without delay", sideEffect: "applies to all proxy NDP entries of the interface",
	})
)

// The sysctls of single features.
var (
	loopFilter = registerSetting(setting{
		path: "ipv4/conf/" + model.LoopIn + "/rp_filter", value: "2", appliesWhen: withLoop,
		reason: "packets that pass through this device for NetworkPolicy enforcement have a client's source IP", sideEffect: noEffect,
	})
	loopAcceptLocal = registerSetting(setting{
		path: "ipv4/conf/" + model.LoopIn + "/accept_local", value: "1", appliesWhen: withLoop,
		reason: "packets that pass through this device for NetworkPolicy enforcement may have the node's source IP", sideEffect: noEffect,
	})
	arpIgnore = registerSetting(setting{
		path: "ipv4/conf/all/arp_ignore", value: "1",
		appliesWhen: "if the node is a backend in forwarding mode `Direct` or `Tunnel`, if it announces a VIP by BGP, " +
			"or if kube-proxy in ipvs mode has added a VIP to the node",
		reason:     "only the node that holds a VIP may answer ARP requests for it",
		sideEffect: "each interface answers ARP requests only for its own addresses",
	})
	arpAnnounce = registerSetting(setting{
		path: "ipv4/conf/all/arp_announce", value: "2", appliesWhen: "together with `arp_ignore`",
		reason:     "only the node that holds a VIP may use it as the sender address of ARP requests",
		sideEffect: "the node prefers an address of the outgoing interface as the sender address of all its ARP requests",
	})
	tunnelFilter4 = registerSetting(setting{
		path: "ipv4/conf/tunl0/rp_filter", value: "2", appliesWhen: withTunnels,
		reason:     "strict reverse path filtering would drop tunneled packets, because replies do not use the tunnel",
		sideEffect: "reverse path filtering is in loose mode for all packets on this device, including those of a CNI plugin",
	})
	tunnelFilter6 = registerSetting(setting{
		path: "ipv4/conf/ip6tnl0/rp_filter", value: "2", appliesWhen: withTunnels,
		reason: "strict reverse path filtering would drop tunneled packets, because replies do not use the tunnel", sideEffect: "as for `tunl0`",
	})
	sloppySCTP = registerSetting(setting{
		path: "ipv4/vs/sloppy_sctp", value: "1", appliesWhen: "while a `Transparent` Service has an SCTP port", missingFileCause: noIPVS,
		reason:     "SCTP associations continue when a VIP moves",
		sideEffect: "when a pod stops, its masqueraded SCTP associations time out instead of being aborted",
	})
	validMark = registerSetting(setting{
		path: "ipv4/conf/IFACE/src_valid_mark", value: "1", appliesWhen: "on the interface of a pool's IPv4 gateway",
		reason: "reverse path filtering must accept requests that arrive through the gateway of a VIP",
		sideEffect: "reverse path filtering (rp_filter) on the interface also takes into account the firewall marks of other programs, " +
			"so it may accept or drop their packets differently",
	})
	reuseTimeWait = registerSetting(setting{
		path: "ipv4/tcp_tw_reuse", value: "1", appliesWhen: "with the PROXY protocol",
		reason:     "the PROXY protocol relay must reuse the source ports of closed connections",
		sideEffect: "all outgoing connections of the host network may reuse ports in TIME-WAIT",
	})
)

// The sysctls of proxy ARP and of the isolated datapath.
var (
	proxyDelay4 = registerSetting(setting{
		path: "ipv4/neigh/IFACE/proxy_delay", value: "0",
		appliesWhen: "on the VIP's interface, with `--placement=isolated`, or if Calico's eBPF data plane forwards the VIP",
		reason:      "proxy ARP answers without delay", sideEffect: "applies to all proxy ARP on the interface",
	})
	outsideFilter = registerSetting(setting{
		path: "ipv4/conf/IFACE/rp_filter", value: "2", appliesWhen: "with the isolated datapath, on `fl-h`",
		reason: "packets from the isolated network namespace may have a client's source IP", sideEffect: noEffect,
	})
	insideFilter = registerSetting(setting{
		path: "ipv4/conf/IFACE/rp_filter", value: "0", appliesWhen: insideLinks,
		reason: "all clients arrive through one link", sideEffect: noEffect,
	})
	insideRedirects = registerSetting(setting{
		path: "ipv4/conf/IFACE/send_redirects", value: "0", appliesWhen: insideLinks,
		reason: "packets leave through the interface on which they arrived, which must not trigger ICMP redirects", sideEffect: noEffect,
	})
)
