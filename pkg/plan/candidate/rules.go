package candidate

import (
	"cmp"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// SpareWeight is the weight of a node that is about to leave the election (nodeinfo.Node.Spare). It is below the default
// weight 0, so that other nodes get the VIP first.
const SpareWeight = -1

// noNetworkWeight is the weight of a node without its pod network. It is below that of a cordoned standby.
const noNetworkWeight = SpareWeight - 2

// For lists the nodes that may hold a VIP. It prefers nodes in this order:
//   - Ready nodes;
//   - nodes that are cordoned or in maintenance;
//   - nodes that are not Ready, because their speakers still work, and a VIP there is better than no VIP.
//
// A node without its pod network stays a candidate, but is the last choice (see chooseAmongTiers).
// With externalTrafficPolicy Local, only nodes with a pod of the Service are candidates.
func For(
	vip *v1alpha1.VIP, nodes []nodeinfo.Node,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Set {
	return compute(vip, nodes, nodeinfo.SubnetsOf(nodes), slicesOf)
}

// compute wraps applyNodeRules in the rules for the relay, the gateway and egress. Each of these tries the inner rules
// on a subset of the nodes, and falls back to all nodes if no node of the subset is eligible.
func compute(
	vip *v1alpha1.VIP, nodes []nodeinfo.Node, subnets nodeinfo.Subnets,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Set {
	eligible := func(some []nodeinfo.Node) Set {
		return applyNodeRules(vip, some, subnets, slicesOf)
	}
	withRelay := func(some []nodeinfo.Node) Set { return preferProxyProtocolCapableNodes(vip, some, eligible) }
	withGateway := func(some []nodeinfo.Node) Set { return restrictToNodesReachingGateway(vip, some, withRelay) }
	if !vipinfo.HasEgress(vip) {
		return withGateway(nodes)
	}

	// Pods use this VIP as the source IP of their outgoing connections, so prefer the nodes that run these pods.
	//
	// Inbound traffic has priority over that preference. So reject such a node if it cannot add PROXY protocol headers
	// or cannot reach the VIP's gateway, unless all nodes have the same problem.
	all := withGateway(nodes)
	index := nodeinfo.NewIndex(nodes)
	out := restrictToEgressNodes(vip, nodes, vipinfo.EgressPods(vip, index.IsNodeAddress, slicesOf), func(some []nodeinfo.Node) Set {
		out := withGateway(some)
		if out.NoRelay.Found() != all.NoRelay.Found() || out.NoGateway.Found() != all.NoGateway.Found() {
			return Set{}
		}
		return out
	})
	out.keepEgressNodesWithoutGateway(all)
	return out
}

// applyNodeRules excludes the nodes that cannot serve a VIP, and sorts the others into tiers by their state.
func applyNodeRules(
	vip *v1alpha1.VIP, nodes []nodeinfo.Node, subnets nodeinfo.Subnets,
	slicesOf func(types.NamespacedName) []*discoveryv1.EndpointSlice,
) Set {
	out := Set{Excluded: map[string]reason.Finding{}}
	podNodesByService := podNodesByLocalPolicyService(vip, withOnlyTrustedSlices(vip, slicesOf))
	addTerminatingPodsIfNeeded(podNodesByService, vip, nodes, withOnlyTrustedSlices(vip, slicesOf))
	if vip.Spec.ByBGP() {
		routed := chooseBGPAnnouncers(vip, nodes, podNodesByService, isWithdrawnWithoutBackends(vip, withOnlyTrustedSlices(vip, slicesOf)))
		if !vip.Spec.OnLAN() {
			routed.addDrainingNodes(vip, nodes, podNodesByService, withOnlyTrustedSlices(vip, slicesOf))
			return routed
		}
		out.Ranks = routed.Ranks
		out.NonAnnouncers = routed.NonAnnouncers
	}

	wrongInterfaces := nodeinfo.InterfacesOfOtherNetworks(vip, nodes)
	var ready, cordoned, notReadyNodes []string
	for _, node := range nodes {
		if found := layer2ExclusionReason(vip, node, subnets, wrongInterfaces); found.Found() {
			out.Excluded[node.Name] = found
		} else if service := firstServiceWithoutPodOn(podNodesByService, node.Name); service != "" {
			out.Excluded[node.Name] = noLocalPodReason(podNodesByService, service)
			out.LacksPods = true
		} else if node.Inactive {
			out.Excluded[node.Name] = reasonForNodeOutsideElection(node)
		} else if !node.Ready {
			notReadyNodes = append(notReadyNodes, node.Name)
			out.Excluded[node.Name] = reason.NotReady.For()
		} else if found := node.CordonOrMaintenanceReason(); found.Found() {
			cordoned = append(cordoned, node.Name)
			out.Excluded[node.Name] = found
		} else {
			ready = append(ready, node.Name)
		}
	}

	lastChoices := out.chooseAmongTiers(nodes, ready, cordoned, notReadyNodes)
	if len(ready) == 1 && len(out.Nodes) == 1 {
		out.cordonedButUsableNodes = cordoned
	}

	out.Weights = preferredNodeWeights(vip, nodes)
	out.deprioritizeNodesLeavingElection(nodes)
	if out.Weights == nil && len(lastChoices) > 0 {
		out.Weights = map[string]int{}
	}
	for _, name := range lastChoices {
		out.Weights[name] = noNetworkWeight
	}
	return out
}

// layer2ExclusionReason returns why a node cannot hold a VIP in Layer 2 mode. It returns the zero value if the node can
// hold the VIP.
func layer2ExclusionReason(vip *v1alpha1.VIP, node nodeinfo.Node, subnets nodeinfo.Subnets, wrongInterfaces map[string]bool) reason.Finding {
	if found := cannotServeReason(vip, node); found.Found() {
		return found
	}
	return node.InterfaceProblem(vip, subnets, wrongInterfaces)
}

// cannotServeReason returns why a node can serve a VIP neither in Layer 2 mode nor by BGP, or the zero value if it can
// serve the VIP. It does not check the node's subnets, which matter only in Layer 2 mode.
func cannotServeReason(vip *v1alpha1.VIP, node nodeinfo.Node) reason.Finding {
	if node.Interfaces == nil {
		return reason.NoSpeaker.For()
	}
	if found := LabelExclusionReason(vip, &node); found.Found() {
		return found
	}
	if found := missingKernelModuleReason(vip, node.MissingModule); found.Found() {
		return found
	}
	if !slices.Contains(node.FailedVIPs, vip.Name) {
		return reason.Finding{}
	}

	// The error is ignored, because an invalid address matches no entry of FailureCauses.
	addr, _ := vipinfo.ParseAddress(vip)
	if cause := model.ProblemOf(node.FailureCauses, addr); cause != "" {
		return reason.Unfit.As(cause)
	}
	return reason.Unfit.For()
}

// missingKernelModuleReason returns the reason why a node that lacks a kernel module cannot serve a VIP. It returns the
// zero value if the VIP does not need that module.
func missingKernelModuleReason(vip *v1alpha1.VIP, missing model.MissingModule) reason.Finding {
	if !vipinfo.NeedsKernelModule(vip, missing.Module) {
		return reason.Finding{}
	}
	return vipinfo.DescribeMissingModule(missing)
}

// reasonForNodeOutsideElection returns why a node that stays out of the election (nodeinfo.Node.Inactive) may not hold a
// VIP. If the node is also not Ready, cordoned or in maintenance, the function returns that reason. Otherwise it
// returns reason.Rests, which means that the node could hold the VIP if it joined the election.
func reasonForNodeOutsideElection(node nodeinfo.Node) reason.Finding {
	if !node.Ready {
		return reason.NotReady.For()
	}
	return cmp.Or(node.CordonOrMaintenanceReason(), reason.Rests.For())
}

// LabelExcludeFromLoadBalancers is the label that keeps a node out of every external load balancer (KEP-1143).
const LabelExcludeFromLoadBalancers = "node.kubernetes.io/exclude-from-external-load-balancers"

// LabelExclusionReason returns why the labels of a node exclude it from serving a VIP. It returns the zero value if
// they do not.
func LabelExclusionReason(vip *v1alpha1.VIP, node *nodeinfo.Node) reason.Finding {
	if _, excluded := node.Labels[LabelExcludeFromLoadBalancers]; excluded {
		return reason.Excluded.For(LabelExcludeFromLoadBalancers)
	}
	return selectorExclusionReason(vip, node)
}

// selectorExclusionReason returns the reason why spec.nodeSelector of a VIP excludes a node. It returns the zero value
// if the node is not excluded.
func selectorExclusionReason(vip *v1alpha1.VIP, node *nodeinfo.Node) reason.Finding {
	if vip.Spec.NodeSelector == nil {
		return reason.Finding{}
	}

	parsed, err := metav1.LabelSelectorAsSelector(vip.Spec.NodeSelector)
	switch own := hasUserDefinedSelector(vip); {
	case err == nil && parsed.Matches(labels.Set(node.Labels)):
		return reason.Finding{}
	case err == nil && own:
		return reason.UnselectedByVIP.For()
	case err == nil:
		return reason.Unselected.For(vip.Spec.Pool)
	case !own:
		return reason.BadSelector.For(vip.Spec.Pool, err)
	case node.Name == CurrentHolderIfSelectorInvalid(vip):
		return reason.Finding{}
	}
	return reason.BadVIPSelector.For(err)
}

// hasUserDefinedSelector reports whether a user created the VIP object and set its node selector. Such a selector is
// not overwritten with the pool's selector.
//
// The result is false for a VIP without a UID. Such a VIP exists only in memory, where it represents a pool or an entry
// in the configuration file of the standalone load balancer.
func hasUserDefinedSelector(vip *v1alpha1.VIP) bool {
	return vip.Spec.NodeSelector != nil && vip.UID != "" && vip.Labels[v1alpha1.LabelManagedBy] != v1alpha1.ManagedBy
}

// CurrentHolderIfSelectorInvalid returns the node that currently holds a VIP, if a user has set an invalid node
// selector on the VIP object. Otherwise it returns "". The earlier valid selector is not stored, so the holder is the
// only node that is known to have matched it. Therefore only that node may hold the VIP until the selector is
// corrected.
func CurrentHolderIfSelectorInvalid(vip *v1alpha1.VIP) (nodeName string) {
	if !hasUserDefinedSelector(vip) {
		return ""
	}
	if _, err := metav1.LabelSelectorAsSelector(vip.Spec.NodeSelector); err == nil {
		return ""
	}
	return vip.Status.Node
}

// chooseAmongTiers sets Nodes to the tiers up to the first one in which some node has its network, so that no VIP leaves
// a working node for one without. It returns the candidates without a network. They keep their VIPs, because network
// plugins set the condition NetworkUnavailable during each upgrade. If no node has a network, that is ignored.
func (c *Set) chooseAmongTiers(nodes []nodeinfo.Node, tiers ...[]string) (lastChoices []string) {
	unavailable := map[string]bool{}
	for i := range nodes {
		if nodes[i].NetworkUnavailable || nodes[i].AwaitsNetwork {
			unavailable[nodes[i].Name] = true
		}
	}
	hasNetwork := func(name string) bool { return !unavailable[name] }

	last := slices.IndexFunc(tiers, func(tier []string) bool { return slices.ContainsFunc(tier, hasNetwork) })
	if last < 0 {
		clear(unavailable)
		last = slices.IndexFunc(tiers, func(tier []string) bool { return len(tier) > 0 })
	}

	c.Nodes = slices.Concat(tiers[:last+1]...)
	slices.Sort(c.Nodes)
	return slices.DeleteFunc(slices.Clone(c.Nodes), hasNetwork)
}

// deprioritizeNodesLeavingElection gives the lowest weight to the nodes that are about to leave the election
// (nodeinfo.Node.Spare). As an exception, such a node keeps its weight if spec.preferredNodes prefers it to all eligible
// nodes that stay in the election.
func (c *Set) deprioritizeNodesLeavingElection(nodes []nodeinfo.Node) {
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

// preferredNodeWeights returns the weight of each node that matches the VIP's spec.preferredNodes, or nil if none
// matches. It ignores an invalid selector, because a mistake in a preference must not take the VIP offline.
func preferredNodeWeights(vip *v1alpha1.VIP, nodes []nodeinfo.Node) (weightsByNode map[string]int) {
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
