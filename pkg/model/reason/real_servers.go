package reason

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// With direct server return (DSR), the owner of a Static backend has to configure the VIP on that server.

const arpSysctls = "sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2"

// Problems that the "test" command finds on real servers (Static backends with direct server return). The first
// argument is the server.
var (
	DirectUnanswered = &Reason{Code: "RealServerUnanswered",
		Sentence: "real server %[1]s responds at its own address, but not at the VIP %[2]s. Forwarding mode Direct needs the VIP on " +
			"the server's loopback interface",
		Remedy: "add the VIP to lo on %[1]s, and make that permanent: %[3]q. If the server already has the VIP, check its firewall " +
			"and rp_filter, and that the switch or hypervisor allows the server to use the VIP (port security, anti-spoofing)"}
	TunnelUnanswered = &Reason{Code: "RealServerUnanswered",
		Sentence: "real server %[1]s responds at its own address, but not to tunneled packets for the VIP %[2]s. Forwarding mode " +
			"Tunnel needs a tunnel device and the VIP on the server",
		Remedy: "set up the tunnel device on %[1]s, and make that permanent: %[3]q. If that is already done, allow IP protocol %[4]s " +
			"in the server's firewall and on the path, and check that the network allows the server to send from the VIP (anti-spoofing)"}
	RealServerRefuses = &Reason{Code: "RealServerRefuses",
		Sentence: "real server %[1]s accepts connections at its own address, but refuses them at %[2]s. DSR does not change the " +
			"destination address",
		Remedy: "configure the program on %[1]s to listen on all addresses, or also on %[2]s. If it already does, check for a firewall " +
			"rule that rejects the connections"}
	RealServerBehindRouter = &Reason{Code: "RealServerBehindRouter",
		Sentence: "real server %[1]s is behind router %[2]s, but forwarding mode Direct only reaches servers on the {node}'s own subnets",
		Remedy: "set the forwarding mode to Tunnel, and set up the tunnel device on %[1]s: %[3]q. Alternatively, move the server to " +
			"a subnet of the {node}s"}
	RealServerRepliesLost = &Reason{Code: "RealServerRepliesLost",
		Sentence: "real server %[1]s responds to the {node} at the VIP, but client %[2]s gets no replies from it. With DSR, the " +
			"server replies to clients directly",
		Remedy: "on %[1]s, add a route to the clients through a router, not through the load balancer. To check the route, run " +
			"\"ip route get %[2]s\". If it is correct, check the server's firewall and rp_filter, and any stateful firewall on the " +
			"return path. If %[2]s is not a real client, ignore this"}
)

// ServedBefore is the remedy for a real server that ignores the test's probe, although it has answered every recent
// client. The argument is the general remedy.
var ServedBefore = &Reason{Remedy: "connect to the VIP from a client while you repeat the test. If the client gets responses, " +
	"the server only routes its replies past the {node}s, and no action is needed. Otherwise %s"}

// CheckVIPPrefix is advice for a real server that does not respond at its own address. If the VIP is on lo with a
// shorter prefix, the server treats the whole subnet as local, and its replies never leave it.
const CheckVIPPrefix = "if the server has the VIP on lo, check that the prefix length is /32"

// The remedies for an address conflict that a real server may cause. The arguments are the servers and the VIP.
var (
	realServerAnswersARP = &Reason{Remedy: "if that is a real server (%[1]s), it needs the VIP but must not answer ARP for it. " +
		"On each real server, run \"" + arpSysctls + "\", and keep %[2]s/32 on lo or tunl0, not on a network card. " +
		"If it is another machine, change its address or the VIP"}
	realServerAnswersNDP = &Reason{Remedy: "if that is a real server (%[1]s), it needs the VIP but must not answer NDP for it. " +
		"On each real server, move %[2]s/128 from the network card to lo. If it is another machine, change its address or the VIP"}
)

// RealServerSetup returns the shell commands that make a Linux server accept packets for a VIP. The ARP settings come
// first, so that the server never claims the VIP.
func RealServerSetup(vip netip.Addr, tunnel bool) string {
	switch {
	case tunnel && vip.Is4():
		// On RHEL, udev resets rp_filter of a new interface, so it must finish first.
		return fmt.Sprintf("modprobe ipip; udevadm settle; %s net.ipv4.conf.tunl0.rp_filter=2; ip link set tunl0 up; "+
			"ip address replace %s/32 dev tunl0", arpSysctls, vip)
	case tunnel:
		return fmt.Sprintf("modprobe ip6_tunnel; ip link set ip6tnl0 up; ip address replace %s/128 dev lo", vip)
	case vip.Is4():
		return fmt.Sprintf("%s; ip address replace %s/32 dev lo", arpSysctls, vip)
	}
	return fmt.Sprintf("ip address replace %s/128 dev lo", vip)
}

// HasRealServers reports whether a frontend requests DSR to servers that Fairlead does not configure.
func HasRealServers(f *v1alpha1.Frontend) bool {
	dsr := []v1alpha1.Forwarding{v1alpha1.ForwardDirect, v1alpha1.ForwardTunnel, v1alpha1.ForwardTransparent}
	return f.Backends != nil && f.Backends.Kind == v1alpha1.BackendStatic && slices.Contains(dsr, f.Forwarding)
}

// RealServerConflict returns the remedy for an address conflict of a VIP that has real servers. The usual advice would
// be wrong, because those servers must keep the address. For other VIPs, and for nil, it returns "".
func RealServerConflict(vip *v1alpha1.VIP) string {
	if vip == nil {
		return ""
	}

	var servers []string
	for i := range vip.Spec.Frontends {
		if f := &vip.Spec.Frontends[i]; HasRealServers(f) {
			servers = append(servers, f.Backends.Addresses...)
		}
	}
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if len(servers) == 0 || err != nil {
		return ""
	}

	remedy := realServerAnswersNDP
	if addr.Is4() {
		remedy = realServerAnswersARP
	}
	const maxNamed = 3
	return remedy.For(model.ListFew(model.Distinct(servers), maxNamed), addr).Remedy()
}

// AtVIP returns an address conflict finding whose remedy suits the VIP, which may have real servers, or no pool.
func (f Finding) AtVIP(vip *v1alpha1.VIP) Finding {
	if remedy := RealServerConflict(vip); remedy != "" {
		return f.WithRemedy(Quoted.Quoting("", remedy))
	}
	if vip != nil && vip.Spec.Pool == "" && f.Reason.Remedy == Taken.Remedy {
		return f.WithRemedy(conflictWithoutPool.For())
	}
	return f
}
