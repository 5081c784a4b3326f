package connectivity

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file detects egress NetworkPolicies that may block pods from connecting to a VIP. With ipMode Proxy, the network
// plugin sees the VIP as the destination of a pod's connection. On a node that serves the VIP, the plugin may also see
// the backend as the destination. So a policy that allows only one of these two addresses can block the connection.
// Such a policy alone does not prove a fault, because most pods use the ClusterIP and plugins differ. The test reports
// it as Broken only if the packet trace shows a dropped packet of a pod that the policy selects.

// egressGap says which of the two destinations, the VIP or its pods, an egress policy does not allow. Its values
// complete the sentence "the policy allows egress to ...".
type egressGap string

const (
	noGap     egressGap = ""
	lacksVIP  egressGap = "the pods of the Service but not to the VIP"
	lacksPods egressGap = "the VIP but not to the pods behind it"
)

// ClientPod is a running pod that an egress policy selects.
type ClientPod struct {
	Name, Node string
	Labels     map[string]string
	Addrs      []netip.Addr
}

// PolicyName returns "namespace/name" of a NetworkPolicy.
func PolicyName(policy *networkingv1.NetworkPolicy) string {
	return policy.Namespace + "/" + policy.Name
}

// IncompleteEgressPolicies returns the NetworkPolicies that allow egress either to a frontend's VIP or to its pods, but
// not to both.
func (s Service) IncompleteEgressPolicies(vip *v1alpha1.VIP, f *v1alpha1.Frontend) (found []*networkingv1.NetworkPolicy) {
	if s.Object == nil || !slices.ContainsFunc(s.Object.Status.LoadBalancer.Ingress, func(i corev1.LoadBalancerIngress) bool {
		return i.IPMode != nil && *i.IPMode == corev1.LoadBalancerIPModeProxy
	}) {
		return nil
	}
	frontend := keyOf(addressOf(vip), f)
	for i := range s.Policies {
		policy := &s.Policies[i]
		if s.gapOf(frontend, policy.Namespace, policy.Spec.Egress) != noGap &&
			s.gapFor(frontend, policy, policy.Spec.PodSelector.MatchLabels) != noGap {
			found = append(found, policy)
		}
	}
	return found
}

// gapFor returns which destination, the VIP or the pods behind it, is not allowed for a client pod that has podLabels
// and is selected by policy. NetworkPolicies are additive, so the rules of all other policies that select the pod count
// too.
func (s Service) gapFor(frontend model.Frontend, policy *networkingv1.NetworkPolicy, podLabels map[string]string) egressGap {
	rules := slices.Clone(policy.Spec.Egress)
	for i := range s.Policies {
		other := &s.Policies[i]
		if other.Namespace != policy.Namespace {
			continue
		}
		selector, err := metav1.LabelSelectorAsSelector(&other.Spec.PodSelector)
		if err == nil && selector.Matches(labels.Set(podLabels)) {
			rules = append(rules, other.Spec.Egress...)
		}
	}
	return s.gapOf(frontend, policy.Namespace, rules)
}

// gapOf returns which destination, the VIP or the pods behind it, a list of egress rules does not allow although it
// allows the other one. It returns noGap if the rules allow both or neither. namespace is that of the rules' policy.
func (s Service) gapOf(frontend model.Frontend, namespace string, rules []networkingv1.NetworkPolicyEgressRule) egressGap {
	var namesPods, mayAdmitPods, admitsVIP bool
	backend := s.firstBackend(frontend.Addr)
	for _, rule := range rules {
		toVIPPort := admitsPort(rule.Ports, int32(frontend.Port))
		toPodPort := s.admitsPodPort(rule.Ports)
		if len(rule.To) == 0 { // all destinations
			admitsVIP = admitsVIP || toVIPPort
			mayAdmitPods = mayAdmitPods || toPodPort
		}

		for _, peer := range rule.To {
			if toVIPPort {
				admitsVIP = admitsVIP || admits(peer.IPBlock, frontend.Addr)
			}
			if toPodPort {
				wholeNamespaces := peer.NamespaceSelector != nil && peer.PodSelector == nil
				namesPods = namesPods || s.isPeer(peer, namespace)
				if !mayAdmitPods {
					mayAdmitPods = wholeNamespaces || s.mayBePeer(peer, namespace) || admits(peer.IPBlock, backend)
				}
			}
		}
	}

	switch {
	case namesPods && !admitsVIP:
		return lacksVIP
	case admitsVIP && !mayAdmitPods && backend.IsValid():
		return lacksPods
	}
	return noGap
}

// firstBackend returns the address of the Service's first endpoint in the VIP's IP family, or an invalid address.
func (s Service) firstBackend(vip netip.Addr) netip.Addr {
	for _, slice := range s.Slices {
		for _, endpoint := range slice.Endpoints {
			if addr, err := netip.ParseAddr(firstAddress(endpoint)); err == nil && addr.Is4() == vip.Is4() {
				return addr
			}
		}
	}
	return netip.Addr{}
}

// admitsPort reports whether the ports of a NetworkPolicy rule allow a port number. Named ports never match.
func admitsPort(ports []networkingv1.NetworkPolicyPort, number int32) bool {
	return len(ports) == 0 || slices.ContainsFunc(ports, func(p networkingv1.NetworkPolicyPort) bool {
		if p.Port == nil || p.Port.IntVal == number {
			return true
		}
		return p.EndPort != nil && p.Port.IntVal < number && number <= *p.EndPort
	})
}

// admitsPodPort reports whether the ports of a rule may include a port of the Service's pods.
func (s Service) admitsPodPort(ports []networkingv1.NetworkPolicyPort) bool {
	for _, slice := range s.Slices {
		for _, port := range slice.Ports {
			if port.Port != nil && admitsPort(ports, *port.Port) {
				return true
			}
		}
	}
	return len(ports) == 0 || slices.ContainsFunc(ports, func(p networkingv1.NetworkPolicyPort) bool {
		return p.Port != nil && p.Port.Type == intstr.String
	})
}

// egressPolicySteps reports client pods whose egress NetworkPolicies allow either the VIP or the pods behind it, but
// not both.
func (j *judge) egressPolicySteps() []Step {
	service := j.Services[ServiceOf(j.frontend)]
	var forVIP, others []string
	unproven := "no packets from its pods were dropped during the test"

	for _, policy := range service.IncompleteEgressPolicies(j.VIP, j.frontend) {
		name := PolicyName(policy)
		pods, podsRead := service.ClientPods[name]
		gaps := map[egressGap]bool{}
		if !podsRead {
			unproven = "its pods could not be listed, so the firewall step shows their dropped packets by IP address only"
			gaps[service.gapFor(keyOf(j.addr, j.frontend), policy, policy.Spec.PodSelector.MatchLabels)] = true
		}

		for _, pod := range pods {
			gap := service.gapFor(keyOf(j.addr, j.frontend), policy, pod.Labels)
			gaps[gap] = true
			if drops := j.egressDropsOf(pod, gap); len(drops) > 0 {
				s := j.newStep(stepPods, Broken, "pod %s on %s: %s drops %s", pod.Name, pod.Node, drops[0].chain(), j.describePackets(drops[0]))
				return []Step{s.because(reason.EgressPolicyDrops.For(name, gap, pod.Node, pod.Name))}
			}
		}

		switch {
		case gaps[lacksPods] && namesAddress(policy, j.addr):
			forVIP = append(forVIP, name)
		case gaps[lacksPods] || gaps[lacksVIP]:
			others = append(others, name)
		}
	}

	switch {
	case len(forVIP) > 0:
		s := j.newStep(stepPods, Warning, "NetworkPolicy %s allows egress to %s; %s", listNames(forVIP), lacksPods, unproven)
		return []Step{s.because(reason.EgressPolicyMayDrop.For(listNames(forVIP)))}
	case len(others) > 0:
		return []Step{j.newStep(stepPods, Untried, "NetworkPolicy %s allows egress to either the VIP or the pods behind it, but not "+
			"both; %s. If its pods use the VIP, %s", listNames(others), unproven, reason.EgressPolicyDrops.Remedy)}
	}
	return nil
}

// egressDropsOf returns the connections from a client pod to the VIP that the pod's own node dropped during the packet
// trace. It includes only drops on the way to the destination that, according to gap, the pod's egress policies do not
// allow.
func (j *judge) egressDropsOf(pod ClientPod, gap egressGap) []nodeFlow {
	port := j.ports[pod.Node]
	if port == nil {
		return nil
	}
	var drops []nodeFlow
	for _, flow := range port.DroppedClients {
		backend := j.backendAt(flow.Server)
		// If the backend runs on the same node as the client pod, the drop may come from the backend's ingress policy.
		// In that case, blame the client's egress policy only if no ingress policy selects the backends.
		byEgress := backend != nil && (backend.node != pod.Node || len(j.policies.names) == 0)
		blockedToVIP := gap == lacksVIP && flow.Server.Addr() == j.addr
		blockedToPod := gap == lacksPods && byEgress
		if slices.Contains(pod.Addrs, flow.Client) && (blockedToVIP || blockedToPod) {
			drops = append(drops, nodeFlow{flow, pod.Node})
		}
	}
	return drops
}

// isEgressDrop reports whether an egress NetworkPolicy explains a drop, so that egressPolicySteps reports it.
func (j *judge) isEgressDrop(drop nodeFlow) bool {
	service := j.Services[ServiceOf(j.frontend)]
	for i := range service.Policies {
		policy := &service.Policies[i]
		for _, pod := range service.ClientPods[PolicyName(policy)] {
			if slices.Contains(pod.Addrs, drop.Client) &&
				len(j.egressDropsOf(pod, service.gapFor(keyOf(j.addr, j.frontend), policy, pod.Labels))) > 0 {
				return true
			}
		}
	}
	return false
}

// namesAddress reports whether an egress rule of a policy allows a VIP through an ipBlock with a prefix length of at
// least 24 (64 for IPv6). Such a narrow block shows that the author meant to allow the VIP or its pool. A wide block
// such as 0.0.0.0/0 does not show that.
func namesAddress(policy *networkingv1.NetworkPolicy, vip netip.Addr) bool {
	minBits := 64
	if vip.Is4() {
		minBits = 24
	}
	for _, rule := range policy.Spec.Egress {
		for _, peer := range rule.To {
			if !admits(peer.IPBlock, vip) {
				continue
			}
			if network, err := netip.ParsePrefix(peer.IPBlock.CIDR); err == nil && network.Bits() >= minBits {
				return true
			}
		}
	}
	return false
}

// mayBePeer reports whether a peer of a NetworkPolicy in the given namespace may select the Service's pods. A selector
// is assumed to match if the labels that it tests are unknown. The labels of the Service's namespace are always
// unknown, and those of the pods are partly unknown if no pod could be read.
func (s Service) mayBePeer(peer networkingv1.NetworkPolicyPeer, namespace string) bool {
	if peer.PodSelector == nil || (peer.NamespaceSelector == nil && namespace != s.Object.Namespace) {
		return false
	}
	may, _ := s.isSelected(peer.PodSelector)
	return may
}

// isPeer reports whether a peer of a NetworkPolicy in the given namespace certainly selects the Service's pods by their
// labels.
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
