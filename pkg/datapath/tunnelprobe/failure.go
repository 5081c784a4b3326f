package tunnelprobe

import (
	"slices"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Steps that no kernel records.
const (
	stepSent     model.ProbeStep = "sent"     // the partner's kernel has taken the packet
	stepFullSize model.ProbeStep = "fitted"   // a packet of full size has arrived
	stepIPv6MTU  model.ProbeStep = "roomy"    // the route has room for IPv6 in a tunnel
	stepSYNACK   model.ProbeStep = "accepted" // a SYN-ACK with the VIP as source has reached the partner
)

// minMTU6 is the smallest MTU with which IPVS sends IPv6 through a tunnel.
const minMTU6 = 1280 + 40

// failure is the first step that the packets of a probe did not pass.
type failure struct {
	step    model.ProbeStep
	partner string // if the cause may be there, or on the way
	detail  string
}

// concernsAllFrontends reports whether the step comes before anything looks at the frontend.
func (f failure) concernsAllFrontends() bool {
	return !slices.Contains([]model.ProbeStep{model.StepRouted, model.StepAdmitted, model.StepAnswered, stepSYNACK, model.StepClientACK}, f.step)
}

// explanations has the cause and the remedy for each step, for the owner of a Service.
var explanations = map[model.ProbeStep]struct{ cause, remedy string }{
	stepSent: {"node PARTNER cannot send them (DETAIL)",
		"let its firewall pass IP protocol PROTOCOL to the nodes"},
	model.StepArrived: {"those from node PARTNER do not arrive",
		"let firewalls, switches and routers between the nodes pass IP protocol PROTOCOL"},
	stepFullSize: {"small ones from node PARTNER arrive, and those for an MTU of DETAIL do not",
		"give the nodes' interfaces the MTU of the network between them"},
	stepIPv6MTU: {"node PARTNER has a route with MTU DETAIL to there, and IPv6 in a tunnel needs " +
		strconv.Itoa(minMTU6),
		"raise the MTU, or use forwarding Masquerade"},
	model.StepDecapsulated: {"they arrive from node PARTNER, and a firewall drops them before DEVICE decapsulates them",
		"accept IP protocol PROTOCOL from the nodes (ufw allow from NODES, or firewall-cmd --permanent " +
			"--add-protocol=PROTOCOL and firewall-cmd --reload)"},
	model.StepRouted: {"a reverse path filter or a rule of the prerouting hook drops the packets from DEVICE",
		"FILTER. If the backend is a hostPort, choose forwarding Direct or backends of kind Pods instead"},
	model.StepAdmitted: {"a firewall drops the packets from DEVICE",
		"accept them before other rules (ufw: put " +
			"'-I CHAIN -i DEVICE -d NETWORK -j ACCEPT' before COMMIT in /etc/ufw/RULES, and run ufw reload; " +
			"firewalld: firewall-cmd --permanent --zone=trusted --add-interface=DEVICE and firewall-cmd --reload)"},
	model.StepAnswered: {"a firewall, a switch or a router drops packets with the VIP as source on their way to node " +
		"PARTNER, so clients would get no answers",
		"let them pass"},
	stepSYNACK: {"a stateful firewall, such as a hypervisor's, drops a SYN-ACK on its way to node PARTNER, because it " +
		"has not seen the SYN",
		"exempt the VIP from its connection tracking, or use forwarding Masquerade"},
	model.StepClientACK: {"a stateful firewall of node PARTNER admits a client's SYN and drops its ACK, because it sees " +
		"no SYN-ACK",
		"accept the VIP's port in the states new and untracked, or use forwarding Masquerade"},
}

// The values of the placeholders that differ between IPv4 and IPv6.
var (
	placeholders4 = []string{
		"PROTOCOL", "4", "DEVICE", "tunl0", "CHAIN", "ufw-before-input", "RULES", "before.rules",
		"FILTER", "exempt tunl0 from the firewall's rules with rpfilter or fib",
	}
	placeholders6 = []string{
		"PROTOCOL", "41", "DEVICE", "ip6tnl0", "CHAIN", "ufw6-before-input", "RULES", "before6.rules",
		"FILTER", "exempt ip6tnl0 from the firewall's rules with rpfilter or fib (firewalld: set " +
			"IPv6_rpfilter=no in /etc/firewalld/firewalld.conf, and run firewall-cmd --reload)",
	}
)

func (f failure) explain(is6 bool) model.TunnelFailure {
	ofFamily := placeholders4
	if is6 {
		ofFamily = placeholders6
	}
	placeholders := append([]string{"PARTNER", f.partner, "DETAIL", f.detail}, ofFamily...)
	fill := strings.NewReplacer(placeholders...).Replace
	return model.NewTunnelFailure(is6, fill(explanations[f.step].cause), fill(explanations[f.step].remedy))
}
