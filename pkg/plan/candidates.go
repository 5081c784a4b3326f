package plan

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// NodeInfo has the properties of a node that decide which VIPs the node may hold, and whether the
// node can be a backend.
type NodeInfo struct {
	Name   string
	Labels map[string]string
	// Addresses of the node, of both families, preferred addresses first.
	Addresses []netip.Addr
	// ReportedAddresses are the addresses that the node's speaker found on the node, without VIPs. ObjectOnlyAddresses appear
	// in the Node object, but the speaker has not reported them.
	ReportedAddresses, ObjectOnlyAddresses []netip.Addr
	// StandaloneVIPs are the VIPs of a fairlead-lb that runs on the node, including those that another host currently holds.
	StandaloneVIPs []netip.Addr
	// Gateways are the default gateways that the node's speaker found.
	Gateways []netip.Addr
	// TunnelEndpoints are the addresses at which the node decapsulates IPIP packets for its pods, at most one
	// for each address family.
	TunnelEndpoints []netip.Addr
	model.NodeFacts
	// TunnelFailures say for which frontends the tunnel probes to the node fail.
	TunnelFailures model.TunnelFailures
	// PodNetworks of the node, if Kubernetes assigns the addresses of pods.
	PodNetworks []netip.Prefix
	// Ready is true if the node's condition Ready is True.
	Ready bool
	// Cordoned is true if Kubernetes schedules no new pods on the node, mostly because an operator
	// is going to drain the node.
	Cordoned bool
	// Interfaces that the node's speaker reported. Nil if no speaker reports.
	Interfaces []model.Interface
	// Sessions are the node's established BGP sessions.
	Sessions []model.Peering
	// Spare and Inactive say that the node is not on the roster: see ActiveListInput. A spare node still takes part in the
	// election, as the last choice for a VIP. A resting node is no candidate until it joins the roster.
	Spare, Inactive bool
	// Revoked is true if the node's VIPs were taken over while its speaker was not responding. The node has then not been
	// configured as a DSR backend of these VIPs, so it must not get DSR traffic.
	Revoked bool
}

// Candidacy tells which nodes may hold a VIP, and why the other nodes may not.
type Candidacy struct {
	// Nodes lists the candidates, sorted by name.
	Nodes []string
	// Excluded has the reason for each node that is not a candidate.
	Excluded map[string]reason.Finding
	// LacksPods is true if some node is excluded only because it has no ready pod of a Service with externalTrafficPolicy
	// Local.
	LacksPods bool
	// Weights has the weight of each node that the pool prefers.
	Weights map[string]int
	// Ranks has the rank of each node that announces the VIP by BGP, and is nil for a VIP without BGP. Routers use only the
	// nodes with the lowest rank. If the VIP uses only BGP, Nodes is empty, and Excluded also explains each rank above 0.
	Ranks map[string]int
	// NonAnnouncers accept the traffic of a BGP VIP, but do not announce it: they have no local pod, cannot reach the gateway,
	// or exceed maxAnnouncers.
	NonAnnouncers []string
	// cordonedBackupNodes are cordoned or in maintenance, and become candidates when the only candidate dies.
	cordonedBackupNodes []string
	// NoRelay is set if the VIP needs the PROXY protocol relay, and no candidate or announcer has one.
	NoRelay reason.Finding
	// NoGateway is set if the VIP has a gateway, and no candidate or announcer can reach it.
	NoGateway reason.Finding

	egressPods []egressPod
}

// HasNodes reports whether a Layer 2 VIP has a candidate, or a VIP that only uses BGP has an announcer.
func (c Candidacy) HasNodes(vip *v1alpha1.VIP) bool {
	return len(c.Nodes) > 0 || !vip.Spec.OnLAN() && len(c.Ranks) > 0
}

// IsBetterThan reports whether c has nodes for the VIP, and other has either none or only nodes with lower weights.
func (c Candidacy) IsBetterThan(other *Candidacy, vip *v1alpha1.VIP) bool {
	best := func(c *Candidacy) (weight int) {
		for _, node := range c.Nodes {
			weight = max(weight, c.Weights[node])
		}
		return weight
	}
	return c.HasNodes(vip) && (!other.HasNodes(vip) || best(&c) > best(other))
}

// SpareWeight is the weight of a spare node. It is below the default weight 0, so that other candidates get the VIP first.
const SpareWeight = -1

// labelExcludeFromLoadBalancers is the label that keeps a node out of every external load balancer (KEP-1143).
const labelExcludeFromLoadBalancers = "node.kubernetes.io/exclude-from-external-load-balancers"

// Candidates lists the nodes that may hold a VIP. Nodes that are cordoned or in maintenance are the second choice. Nodes that
// are not Ready are the last choice: their speakers still work, and a VIP there is better than no VIP. With
// externalTrafficPolicy Local, only nodes with a pod of the Service are candidates.
func Candidates(
	vip *v1alpha1.VIP, nodes []NodeInfo,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Candidacy {
	return computeCandidacy(vip, nodes, nodeSubnetsOf(nodes), slicesOf)
}

func computeCandidacy(
	vip *v1alpha1.VIP, nodes []NodeInfo, subnets nodeSubnets,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Candidacy {
	eligible := func(some []NodeInfo) Candidacy { return candidacyByNodeState(vip, some, subnets, slicesOf) }
	withRelay := func(some []NodeInfo) Candidacy { return preferNodesWithProxyProtocolRelay(vip, some, eligible) }
	withGateway := func(some []NodeInfo) Candidacy { return restrictToNodesReachingGateway(vip, some, withRelay) }
	if !HasEgress(vip) {
		return withGateway(nodes)
	}
	// Inbound traffic has priority over egress. So the VIP does not follow its pods to nodes that lack the relay or the
	// gateway, unless all other nodes lack them too.
	all := withGateway(nodes)
	index := indexNodes(nodes)
	return restrictToEgressNodes(vip, nodes, egressPods(vip, &index, slicesOf), func(some []NodeInfo) Candidacy {
		out := withGateway(some)
		if out.NoRelay.Found() != all.NoRelay.Found() || out.NoGateway.Found() != all.NoGateway.Found() {
			return Candidacy{}
		}
		return out
	})
}

func candidacyByNodeState(
	vip *v1alpha1.VIP, nodes []NodeInfo, subnets nodeSubnets,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Candidacy {
	out := Candidacy{Excluded: map[string]reason.Finding{}}
	localNodes := podNodesByLocalPolicyService(vip, trustedSliceLookup(vip, slicesOf))
	if vip.Spec.ByBGP() {
		routed := bgpAnnouncers(vip, nodes, localNodes, isWithdrawnWithoutBackends(vip, trustedSliceLookup(vip, slicesOf)))
		if !vip.Spec.OnLAN() {
			return routed
		}
		out.Ranks, out.NonAnnouncers = routed.Ranks, routed.NonAnnouncers
	}
	var ready, cordoned, notReadyNodes []string
	for _, node := range nodes {
		if found := layer2ExclusionReason(vip, node, subnets); found.Found() {
			out.Excluded[node.Name] = found
		} else if service := firstServiceWithoutPodOn(localNodes, node.Name); service != "" {
			out.Excluded[node.Name] = reason.NoPodThere.For(service)
			out.LacksPods = true
		} else if node.Inactive {
			out.Excluded[node.Name] = inactiveNodeReason(node)
		} else if !node.Ready {
			notReadyNodes = append(notReadyNodes, node.Name)
			out.Excluded[node.Name] = reason.NotReady.For()
		} else if found := cordonOrMaintenanceReason(node); found.Found() {
			cordoned = append(cordoned, node.Name)
			out.Excluded[node.Name] = found
		} else {
			ready = append(ready, node.Name)
		}
	}
	switch {
	case len(ready) > 0:
		out.Nodes = ready
		if len(ready) == 1 {
			out.cordonedBackupNodes = cordoned
		}
	case len(cordoned) > 0:
		out.Nodes = cordoned
	default:
		out.Nodes = notReadyNodes
	}
	slices.Sort(out.Nodes)
	out.Weights = preferenceWeights(vip, nodes)
	out.deprioritizeSpareNodes(nodes)
	return out
}

// deprioritizeSpareNodes makes spare nodes the last choice, unless the pool prefers them to all others.
func (c *Candidacy) deprioritizeSpareNodes(nodes []NodeInfo) {
	var spares []string
	best := 0
	for i := range nodes {
		if name := nodes[i].Name; nodes[i].Spare {
			spares = append(spares, name)
		} else if c.Weights[name] > best && slices.Contains(c.Nodes, name) {
			best = c.Weights[name]
		}
	}
	if c.Weights == nil && len(spares) > 0 {
		c.Weights = map[string]int{}
	}
	for _, name := range spares {
		if c.Weights[name] <= best {
			c.Weights[name] = SpareWeight
		}
	}
}

// inactiveNodeReason returns why a resting node is not a candidate. It returns reason.Rests only if the node has no other
// problem, so that joining the roster would make it a candidate.
func inactiveNodeReason(node NodeInfo) reason.Finding {
	if !node.Ready {
		return reason.NotReady.For()
	}
	return cmp.Or(cordonOrMaintenanceReason(node), reason.Rests.For())
}

// cordonOrMaintenanceReason returns a finding if the node is cordoned or has the maintenance label.
func cordonOrMaintenanceReason(node NodeInfo) reason.Finding {
	if _, maintenance := node.Labels[v1alpha1.LabelMaintenance]; maintenance {
		return reason.Excluded.For(v1alpha1.LabelMaintenance)
	}
	if node.Cordoned {
		return reason.Cordoned.For()
	}
	return reason.Finding{}
}

// preferenceWeights returns the weights from the VIP's spec.preferredNodes, or nil if no node matches. An invalid selector is
// ignored, because a mistake in a preference must not leave the VIP without a holder.
func preferenceWeights(vip *v1alpha1.VIP, nodes []NodeInfo) map[string]int {
	var out map[string]int
	for _, preferred := range vip.Spec.PreferredNodes {
		selector, err := metav1.LabelSelectorAsSelector(&preferred.NodeSelector)
		if err != nil {
			continue
		}
		for _, node := range nodes {
			if !selector.Matches(labels.Set(node.Labels)) {
				continue
			}
			if out == nil {
				out = map[string]int{}
			}
			out[node.Name] += int(preferred.Weight)
		}
	}
	return out
}

// layer2ExclusionReason returns why a node cannot hold a VIP in Layer 2 mode, or an empty finding if it can.
func layer2ExclusionReason(vip *v1alpha1.VIP, node NodeInfo, subnets nodeSubnets) reason.Finding {
	if found := cannotServeReason(vip, node); found.Found() {
		return found
	}
	addr, err := parseVIPAddress(vip)
	if err == nil {
		_, err = Interface(node.Interfaces, addr, vip.Spec.Interfaces)
	}
	if missing, is := errors.AsType[*NoInterfaceError](err); is {
		return missing.exclusionReason(vip.Spec.Pool, subnets)
	}
	if err != nil {
		return reason.Misplaced.For(err)
	}
	return reason.Finding{}
}

// cannotServeReason returns why a node cannot serve a VIP in any mode. It does not check the node's subnets.
func cannotServeReason(vip *v1alpha1.VIP, node NodeInfo) reason.Finding {
	if node.Interfaces == nil {
		return reason.NoSpeaker.For()
	}
	if found := labelExclusionReason(vip, &node); found.Found() {
		return found
	}
	if found := missingModuleReason(vip, node.MissingModule); found.Found() {
		return found
	}
	if !slices.Contains(node.FailedVIPs, vip.Name) {
		return reason.Finding{}
	}
	addr, _ := parseVIPAddress(vip) // an invalid address matches no entry of FailureCauses
	if cause := model.ProblemOf(node.FailureCauses, addr); cause != "" {
		return reason.Unfit.As(cause)
	}
	return reason.Unfit.For()
}

// labelExclusionReason returns why the labels of a node exclude it from serving a VIP, or an empty finding.
func labelExclusionReason(vip *v1alpha1.VIP, node *NodeInfo) reason.Finding {
	if _, excluded := node.Labels[labelExcludeFromLoadBalancers]; excluded {
		return reason.Excluded.For(labelExcludeFromLoadBalancers)
	}
	return selectorExclusionReason(vip, node)
}

// parseVIPAddress parses the address of a VIP object. If the object's name is an address, it must equal spec.address: only names are
// unique, so two objects could otherwise claim one address. The API server validates this only for IPv4.
func parseVIPAddress(vip *v1alpha1.VIP) (netip.Addr, error) {
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("spec.address %q is not an IP address", vip.Spec.Address)
	}
	named, err := netip.ParseAddr(strings.ReplaceAll(vip.Name, "-", ":"))
	if err == nil && named != addr {
		return netip.Addr{}, fmt.Errorf("spec.address %s does not match the VIP's name, which stands for %s",
			addr, named)
	}
	return addr, nil
}
