package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// policies are the NetworkPolicies for ingress that select the pods of a Service. The test does not apply their
// rules: packets tell what the network plugin makes of them.
type policies struct {
	names []string
	// unsure says that one selects by a label that is unknown, admitNobody that none has a rule, and unread that the
	// user may not list them.
	unsure, admitNobody, unread bool
}

func (s Service) ingressPolicies() policies {
	found := policies{unread: s.PoliciesUnread}
	rules := 0
	for _, policy := range s.Policies {
		types := policy.Spec.PolicyTypes
		if s.Object == nil || policy.Namespace != s.Object.Namespace || len(types) > 0 && !slices.Contains(types, networkingv1.PolicyTypeIngress) {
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

// isSelected compares a selector with the labels of a pod. Without the right to read pods, only the labels in the
// selector of the Service are known.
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

// describe says which policies select something.
func (p policies) describe(what string) string {
	switch {
	case len(p.names) == 0:
		return "you may not list the NetworkPolicies that select " + what
	case p.unsure:
		return "NetworkPolicy " + listNames(p.names) + " may select " + what
	case p.admitNobody:
		return "NetworkPolicy " + listNames(p.names) + " selects " + what + ", and admits nobody"
	}
	return "NetworkPolicy " + listNames(p.names) + " selects " + what
}

// asPossibleCause adds the policies to a list of what remains possible.
func (p policies) asPossibleCause() string {
	if len(p.names) == 0 && !p.unread {
		return ""
	}
	return "; also, " + p.describe("the pods")
}

// ingressRemedy says whom a NetworkPolicy must admit.
func (j *judge) ingressRemedy(source string) string {
	if j.keepsSourceIP() {
		return "if " + source + " should reach the pods, admit it by an ipBlock; if this machine is no client, test with --no-connect"
	}
	return "admit the clients, and the addresses from which nodes reach pods (here " + source + "), by an ipBlock. " +
		"With an overlay network these are in the networks of pods"
}

// egressPolicySteps names the policies for egress that admit only the pods of the Service, or only its VIP. With ipMode
// Proxy the network plugin sees the VIP, and on the holder also the pod.
func (j *judge) egressPolicySteps() []Step {
	service := j.Services[ServiceOf(j.frontend)]
	if service.Object == nil || !slices.ContainsFunc(service.Object.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) bool {
		return i.IPMode != nil && *i.IPMode == corev1.LoadBalancerIPModeProxy
	}) {
		return nil
	}
	var names []string
	for _, policy := range service.Policies {
		if j.admitsHalf(service, policy) {
			names = append(names, policy.Namespace+"/"+policy.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Step{newStep(stepPods, Untried, "NetworkPolicy %s admits egress to only one of the VIP and its pods. To reach the VIP "+
		"from all nodes, its pods need both, or internalTraffic: ServiceProxy in the pool", listNames(names))}
}

// admitsHalf reports whether a policy names the pods of the Service and not the VIP, or the reverse.
func (j *judge) admitsHalf(service Service, policy networkingv1.NetworkPolicy) bool {
	var named, pods, vip bool
	for _, rule := range policy.Spec.Egress {
		if len(rule.To) == 0 && len(rule.Ports) == 0 {
			return false
		}
		for _, peer := range rule.To {
			named = named || service.isPeer(peer, policy.Namespace)
			vip = vip || admits(peer.IPBlock, j.addr)
			pods = pods || peer.NamespaceSelector != nil && peer.PodSelector == nil ||
				len(j.backends) > 0 && admits(peer.IPBlock, j.backends[0].addr.Addr())
		}
	}
	return named && !vip || vip && !named && !pods
}

// isPeer reports whether a rule of a policy in a namespace names the pods of the Service by their labels.
func (s Service) isPeer(peer networkingv1.NetworkPolicyPeer, namespace string) bool {
	if peer.PodSelector == nil {
		return false
	}
	inNamespace := namespace == s.Object.Namespace
	if peer.NamespaceSelector != nil {
		selector, err := metav1.LabelSelectorAsSelector(peer.NamespaceSelector)
		inNamespace = err == nil && selector.Matches(labels.Set{corev1.LabelMetadataName: s.Object.Namespace})
	}
	_, sure := s.isSelected(peer.PodSelector)
	return inNamespace && sure
}

func admits(block *networkingv1.IPBlock, addr netip.Addr) bool {
	contains := func(cidr string) bool {
		network, err := netip.ParsePrefix(cidr)
		return err == nil && network.Contains(addr)
	}
	return block != nil && contains(block.CIDR) && !slices.ContainsFunc(block.Except, contains)
}
