package nftables

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// optionalRuleFiles are the files in the directory rules whose rules a node has only while it needs them. If several files
// add rules to one chain, the rules appear in the order of this list.
var optionalRuleFiles = []struct {
	name   string
	needed func(model.NodeState) bool
	// elements, if set, adds the part's set elements that do not belong to a single VIP. It is called even if the node
	// does not need the part's rules, because the table always has the sets of all parts.
	elements func([]setElement, model.Shared) []setElement
}{
	{"port-reuse", func(s model.NodeState) bool { return len(s.VIPs) > 0 && !s.ShortTimeouts }, nil},
	{"udp-nodeports", func(s model.NodeState) bool { return len(s.VIPs) > 0 && s.AvoidsUDPNodePorts }, nil},
	{"await-pod", anyVIP(func(vip *model.VIP) bool { return len(vip.AwaitingPod) > 0 }), nil},
	{"source-ranges", anyVIP(func(vip *model.VIP) bool { return len(vip.SourceRanges) > 0 }), nil},
	{portRangesPart, func(s model.NodeState) bool { return s.UsesPortRanges }, nil},
	{"marks", setsIPVSMarks, nil},
	{"tunnels", hasTunnels, appendTunnelSizes},
	{"transparent", func(s model.NodeState) bool { return len(s.PodTunnels) > 0 }, nil},
	{"divert-syns", anyVIP((*model.VIP).TreatsSYNsApart), nil},
	{"divert-dsr-syns", divertsDSRSYNs, nil},
	{"hairpin", hasHairpins, nil},
	{"tunnel-probe", func(s model.NodeState) bool { return hasTunnels(s) || s.Encapsulates }, nil},
	{"other-tunnels", func(s model.NodeState) bool { return hasTunnels(s) && s.OtherTunnels }, nil},
	{"fragment", func(s model.NodeState) bool { return hasTunnels(s) && s.TunnelMTU.FragmentFrom > 0 }, nil},
	{"pmtu", func(s model.NodeState) bool { return s.Multipath }, nil},
	{"loop", func(s model.NodeState) bool { return len(s.Pods) > 0 }, appendPolicyLoopPods},
	{"relay", func(s model.NodeState) bool { return s.UsesRelay }, nil},
	{"hostport-probe", func(s model.NodeState) bool { return s.ProbesOwnBackends || usesServiceProxy(s) }, nil},
	{"service-proxy", usesServiceProxy, nil},
	{"unbound", anyVIP(func(vip *model.VIP) bool { return vip.Unbound }), nil},
	{"internal-traffic", anyVIP(func(vip *model.VIP) bool { return len(vip.InternalServiceProxyFrontends) > 0 }), nil},
	{"hostports", func(s model.NodeState) bool { return len(s.HostPortRedirects) > 0 }, appendHostPortRedirects},
	{"dsr-clients", anyVIP((*model.VIP).RedirectsDSRClients), nil},
	{"dsr-notrack", func(s model.NodeState) bool { return len(s.Untracked) > 0 }, appendUntracked},
	{forwardIPsecPart, forwardsIPsec, nil},
	{forwardGuardPart, guardsForwarding, appendForwardGuards},
	{"egress", func(s model.NodeState) bool { return len(s.Egress) > 0 }, appendEgress},
	{"gateway", func(s model.NodeState) bool { return len(s.Gateways) > 0 }, appendGateways},
	{"host-mark", func(s model.NodeState) bool { return s.BalancesToPods }, nil},
	{"strict-conntrack", func(s model.NodeState) bool { return len(s.VIPs) > 0 && s.StrictConntrack }, nil},
	{handoverPart, func(s model.NodeState) bool { return !s.Handovers.IsEmpty() }, appendHandovers},
}

func anyVIP(matches func(*model.VIP) bool) func(model.NodeState) bool {
	return func(s model.NodeState) bool { return slices.ContainsFunc(s.VIPs, matches) }
}

// setsIPVSMarks reports whether the node has any of the rules that select a virtual service by a firewall mark.
func setsIPVSMarks(s model.NodeState) bool {
	if s.UsesPortRanges || len(s.PodTunnels) > 0 {
		return true
	}
	return !s.Handovers.IsEmpty() || divertsDSRSYNs(s)
}

func divertsDSRSYNs(s model.NodeState) bool {
	return slices.ContainsFunc(s.VIPs, func(vip *model.VIP) bool { return vip.ForwardsByDSR && len(vip.DivertedSYNs) > 0 })
}

func usesServiceProxy(s model.NodeState) bool {
	return slices.ContainsFunc(s.VIPs, func(vip *model.VIP) bool {
		return len(vip.ServiceProxyFrontends)+len(vip.InternalServiceProxyFrontends) > 0
	})
}

// hasTunnels reports whether the node needs the tunnel rules. That includes a node without tunnel endpoints whose
// tunnel devices could not be taken down.
func hasTunnels(s model.NodeState) bool {
	return len(s.TunnelEndpoints)+len(s.PodTunnels)+len(s.OwnTunnelDevices) > 0
}

// hasHairpins reports whether the node needs hairpin.nft, the rules for connections of local pods that the VIP's holder
// sends back to this node. Those rules use conntrack zones. So the result is true only if s.Pods is not empty, which
// means that the kernel has accepted the rules of loop.nft, and thus supports zones.
func hasHairpins(s model.NodeState) bool {
	return len(s.PodTunnels) > 0 && len(s.Pods) > 0 &&
		slices.ContainsFunc(s.VIPs, func(vip *model.VIP) bool { return len(vip.DeniedLocally) > 0 })
}

// AllParts returns the names of all rule files of a Table, in order. The command in rules/compile uses it.
func AllParts() (parts []string) {
	for _, part := range optionalRuleFiles {
		parts = append(parts, part.name)
	}
	return append(withBaseRuleFiles(parts), plainPart)
}

// ruleFilesOf returns the rule files that a state needs. A node without VIPs needs none, so its packets do not pass any of
// Fairlead's chains.
func ruleFilesOf(s model.NodeState) (parts []string) {
	if s.Plain && !hasTunnels(s) {
		return plainRuleFiles(s)
	}
	for _, part := range optionalRuleFiles {
		if part.needed(s) {
			parts = append(parts, part.name)
		}
	}
	if len(parts)+len(s.VIPs) == 0 {
		return nil
	}
	return withBaseRuleFiles(parts)
}

const plainPart = "plain"

// plainRuleFiles returns the rule files for VIPs that are only bound as addresses, without load balancing. Such VIPs need
// neither the base rules nor conntrack. Only the guard of an earlier frontend still uses conntrack.
func plainRuleFiles(s model.NodeState) (parts []string) {
	if s.Multipath {
		parts = append(parts, "pmtu")
	}
	if forwardsIPsec(s) {
		parts = append(parts, forwardIPsecPart)
	}
	if guardsForwarding(s) {
		parts = append(parts, forwardGuardPart)
	}
	if s.VIPs.HasIPv6() {
		parts = append(parts, plainPart)
	}
	return parts
}

// withBaseRuleFiles adds base.nft and hooks.nft, on which the optional parts depend.
func withBaseRuleFiles(parts []string) []string {
	return slices.Concat([]string{"base"}, parts, []string{"hooks"})
}
