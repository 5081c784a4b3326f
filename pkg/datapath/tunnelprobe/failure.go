package tunnelprobe

import (
	"slices"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Steps of a tunnel probe that the speaker infers itself. The nftables rules record the other steps.
const (
	stepSent     model.ProbeStep = "sent"     // the partner's kernel has accepted the packet for sending
	stepFullSize model.ProbeStep = "fitted"   // a packet of full size has arrived
	stepIPv6MTU  model.ProbeStep = "roomy"    // the route's MTU is large enough for tunneled IPv6
	stepSYNACK   model.ProbeStep = "accepted" // a SYN-ACK with the VIP as source has reached the partner
	stepCalico   model.ProbeStep = "known"    // Calico has accepted the sender of the tunneled packet
)

// minMTU6 is the smallest MTU with which IPVS sends IPv6 through a tunnel.
const minMTU6 = 1280 + 40

// probeFailure is the first step that the packets of a tunnel probe did not pass.
type probeFailure struct {
	step        model.ProbeStep
	partnerNode string // set if the cause may be on the partner node, or on the way there
	detail      string
}

// concernsAllFrontends reports whether the failed step is independent of the VIP and port, so that it affects all
// frontends of the IP family.
func (f probeFailure) concernsAllFrontends() bool {
	return !slices.Contains([]model.ProbeStep{model.StepRouted, model.StepAdmitted, model.StepAnswered, stepSYNACK, model.StepClientACK}, f.step)
}

// explanations has the cause and the remedy for each failed step, written for the owner of a Service. explain replaces
// the upper-case placeholders.
var explanations = map[model.ProbeStep]struct{ cause, remedy string }{
	stepSent: {"node PARTNER cannot send tunneled packets (DETAIL)",
		"allow outgoing IP protocol PROTOCOL to the other nodes in the firewall of PARTNER"},
	model.StepArrived: {"tunneled packets from node PARTNER do not arrive",
		"allow IP protocol PROTOCOL in the firewalls, switches and routers between the nodes"},
	stepFullSize: {"small tunneled packets from node PARTNER arrive, but full-size packets for MTU DETAIL do not",
		"set the MTU of the nodes' interfaces to the MTU of the network between them"},
	stepIPv6MTU: {"the route from node PARTNER has MTU DETAIL, but tunneled IPv6 needs at least " +
		strconv.Itoa(minMTU6),
		"raise the MTU, or use forwarding Masquerade"},
	model.StepDecapsulated: {"tunneled packets arrive from node PARTNER, but a firewall drops them before DEVICE decapsulates them",
		"in the node's firewall, allow IP protocol PROTOCOL (IP-in-IP tunnels) from the other nodes. " +
			"With ufw, add '-I CHAIN -p PROTOCOL -s NODES -j ACCEPT' before COMMIT in /etc/ufw/RULES. " +
			"With firewalld, add the rich rule 'rule family=FAMILY source address=NODES protocol value=PROTOCOL accept'. " +
			"Replace NODES with the nodes' subnet, and reload the firewall"},
	stepCalico: {"tunneled packets arrive from node PARTNER, but Calico drops them, because it knows that node by another address",
		"add the subnet of the nodes' InternalIPs to spec.externalNodesList of FelixConfiguration default"},
	model.StepRouted: {"a reverse path filter or a prerouting rule drops the packets from DEVICE",
		"FILTER. If the backend is a hostPort, use forwarding mode Direct or backends of kind Pods instead"},
	model.StepAdmitted: {"a firewall drops the packets from DEVICE",
		"allow packets from DEVICE to the VIPs before all other rules. With ufw, add '-I CHAIN -i DEVICE -d NETWORK -j ACCEPT' before COMMIT in " +
			"/etc/ufw/RULES, and run ufw reload. With firewalld, add the rich rule 'rule family=FAMILY destination address=NETWORK accept', " +
			"and reload. NETWORK must contain only VIPs"},
	model.StepAnswered: {"a firewall, switch or router on the way to node PARTNER drops packets that have the VIP as source address, " +
		"so clients would not get replies",
		"allow packets that have the VIP as source address on that path"},
	stepSYNACK: {"a stateful firewall (for example in the hypervisor) on the way to node PARTNER drops the SYN-ACK, because it did " +
		"not see the SYN",
		"exempt the VIP from that firewall's connection tracking, or set the forwarding mode to Masquerade"},
	model.StepClientACK: {"a stateful firewall on node PARTNER allows a client's SYN but drops its ACK, because it does not see the " +
		"SYN-ACK",
		"in that firewall, allow packets to the VIP's port in the conntrack states NEW and UNTRACKED, or set the forwarding mode to Masquerade"},
}

// The values of the placeholders that differ between IPv4 and IPv6.
var (
	placeholders4 = []string{
		"PROTOCOL", "4", "DEVICE", "tunl0", "CHAIN", "ufw-before-input", "RULES", "before.rules", "FAMILY", "ipv4",
		"FILTER", "exempt tunl0 from firewall rules that use rpfilter or fib",
	}
	placeholders6 = []string{
		"PROTOCOL", "41", "DEVICE", "ip6tnl0", "CHAIN", "ufw6-before-input", "RULES", "before6.rules", "FAMILY", "ipv6",
		"FILTER", "exempt ip6tnl0 from firewall rules that use rpfilter or fib (with firewalld, set IPv6_rpfilter=no in " +
			"/etc/firewalld/firewalld.conf, and run firewall-cmd --reload)",
	}
)

func (f probeFailure) explain(is6 bool) model.TunnelFailure {
	ofFamily := placeholders4
	if is6 {
		ofFamily = placeholders6
	}
	placeholders := append([]string{"PARTNER", f.partnerNode, "DETAIL", f.detail}, ofFamily...)
	fill := strings.NewReplacer(placeholders...).Replace
	return model.NewTunnelFailure(is6, fill(explanations[f.step].cause), fill(explanations[f.step].remedy))
}
