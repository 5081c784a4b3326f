package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/model"
)

// policies describes the ingress NetworkPolicies that select a Service's pods. The test does not evaluate their rules,
// because only real packets show how the network plugin applies them.
type policies struct {
	names []string
	// unsure is true if a policy selects by a label whose value on the pods is unknown. admitNobody is true if no
	// policy has a rule, so that all ingress is denied. unread is true if the user may not list NetworkPolicies.
	unsure, admitNobody, unread bool
}

func (s Service) ingressPolicies() policies {
	found := policies{unread: s.PoliciesUnread}
	rules := 0
	for _, policy := range s.Policies {
		types := policy.Spec.PolicyTypes
		limitsIngress := len(types) == 0 || slices.Contains(types, networkingv1.PolicyTypeIngress)
		if s.Object == nil || policy.Namespace != s.Object.Namespace || !limitsIngress {
			continue
		}
		if may, sure := s.isSelected(&policy.Spec.PodSelector); may {
			found.names = append(found.names, policy.Name)
			rules += len(policy.Spec.Ingress)
			found.unsure = found.unsure || !sure
		}
	}
	found.admitNobody = len(found.names) > 0 && rules == 0 && !found.unsure
	return found
}

// MaySelect reports whether a NetworkPolicy may apply to the pods of a Service.
func MaySelect(policy *networkingv1.NetworkPolicy, service *corev1.Service) bool {
	may, _ := Service{Object: service}.isSelected(&policy.Spec.PodSelector)
	return may && policy.Namespace == service.Namespace
}

// isSelected reports whether a label selector may match the Service's pods, and whether it certainly does. If the user
// may not read pods, only the labels in the Service's selector are known.
func (s Service) isSelected(by *metav1.LabelSelector) (may, sure bool) {
	selector, err := metav1.LabelSelectorAsSelector(by)
	if err != nil {
		return false, false
	}
	known := labels.Set{}
	maps.Copy(known, s.Object.Spec.Selector)
	maps.Copy(known, s.PodLabels)
	requirements, _ := selector.Requirements()
	sure = true
	for _, requirement := range requirements {
		if s.PodLabels == nil && !known.Has(requirement.Key()) {
			sure = false
		} else if !requirement.Matches(known) {
			return false, false
		}
	}
	return true, sure
}

// describe returns a clause that names the policies that select what, such as "the pod".
func (p policies) describe(what string) string {
	switch {
	case len(p.names) == 0:
		return "you are not allowed to list the NetworkPolicies that may select " + what
	case p.unsure:
		return "NetworkPolicy " + listNames(p.names) + " may select " + what
	case p.admitNobody:
		return "NetworkPolicy " + listNames(p.names) + " selects " + what + " and denies all ingress"
	}
	return "NetworkPolicy " + listNames(p.names) + " selects " + what
}

// asPossibleCause returns a sentence to append to a message, which mentions the policies as a possible cause. It
// returns "" if there are certainly none.
func (p policies) asPossibleCause() string {
	if len(p.names) == 0 && !p.unread {
		return ""
	}
	return ". Also note that " + p.describe("the pods")
}

const allowNodesInCilium = "create a CiliumNetworkPolicy with fromEntities: [host, remote-node]. An ipBlock never matches a node"

// hasCilium reports whether Cilium enforces the policies.
func (j *judge) hasCilium() bool {
	for _, info := range j.Speakers {
		if info.Cilium.IsPresent() {
			return true
		}
	}
	return false
}

// sourceIPsOfNodes returns the addresses of the VIP's family from which the nodes connect to pods on other nodes.
func (j *judge) sourceIPsOfNodes() (all []netip.Addr) {
	for _, info := range j.Speakers {
		all = append(all, info.SourceIPs...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.DeleteFunc(slices.Compact(all), func(addr netip.Addr) bool { return addr.Is4() != j.addr.Is4() })
}

// probeBypassesPolicies reports whether a node's probe of a backend is exempt from a NetworkPolicy that clients must
// pass. Kubernetes always lets a node reach its own pods.
func (j *judge) probeBypassesPolicies(t *probedBackend, node string) bool {
	isRelayed := j.frontend.ProxyProtocol != "" // the relay also connects as the node
	return t.node == node && len(j.policies.names) > 0 && !isRelayed
}

// ingressRemedy returns advice on which source addresses to allow in the NetworkPolicy. source names the sender whose
// packets were dropped, which is a client or a node.
func (j *judge) ingressRemedy(source string, isClient bool) string {
	switch {
	case j.hasCilium() && j.keepsSourceIP() && isClient:
		return "if " + source + " should reach the pods, allow it with an ipBlock in the NetworkPolicy"
	case j.hasCilium() && j.keepsSourceIP():
		return "allow the clients with an ipBlock in the NetworkPolicy. If " + source + " should reach the pods, too, " + allowNodesInCilium
	case j.hasCilium():
		return "add an ipBlock for " + netip.PrefixFrom(j.addr, 0).Masked().String() + " and the pods' port to the NetworkPolicy, because Cilium " +
			"does not see the addresses of masqueraded clients. To restrict the clients, set spec.loadBalancerSourceRanges. " +
			"With native routing or a health check, also " + allowNodesInCilium
	case j.keepsSourceIP():
		return "if " + source + " should reach the pods, allow it with an ipBlock in the NetworkPolicy. If this machine is not meant " +
			"to be a client, test with --no-connect"
	}

	clients, nodes := "", "here "+source
	if isClient {
		clients, nodes = " (here "+source+")", "kubectl fairlead why lists them"
	}
	if known := j.sourceIPsOfNodes(); len(known) > 0 {
		nodes = listNames(model.Map(known, netip.Addr.String))
	}
	return "add ipBlocks to the NetworkPolicy for the clients" + clients + ", and for the source addresses that nodes use to reach pods (" + nodes +
		"). With an overlay network, those addresses are in the pod subnets. They stand for all clients, so restrict the clients with " +
		"spec.loadBalancerSourceRanges"
}
