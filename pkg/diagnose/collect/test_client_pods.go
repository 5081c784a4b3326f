package collect

import (
	"context"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
)

const (
	// maxEgressPolicies is the maximum number of egress NetworkPolicies for which a connectivity test lists the
	// selected pods.
	maxEgressPolicies = 8
	// askedClientNodes is the maximum number of nodes that are queried because they run a pod whose egress
	// NetworkPolicy may block the VIP. These nodes trace the packets of such pods.
	askedClientNodes = 8
)

// readClientPods lists the pods of the NetworkPolicies that allow egress either to a VIP or to its backends, but not to
// both.
func (t *tester) readClientPods(ctx context.Context) {
	requested := map[string]bool{}
	pods := map[string][]connectivity.ClientPod{}
	for _, target := range t.facts.Targets {
		for _, f := range target.Frontends {
			service := t.facts.Services[connectivity.ServiceOf(f)]
			service.ClientPods = pods
			t.facts.Services[connectivity.ServiceOf(f)] = service

			for _, policy := range service.IncompleteEgressPolicies(target.VIP, f) {
				name := connectivity.PolicyName(policy)
				if requested[name] || len(requested) == maxEgressPolicies {
					continue
				}
				requested[name] = true
				// Ignore errors, because the user may not be allowed to list pods. The result then names only the
				// policy.
				if selected, err := t.readPodsOf(ctx, policy); err == nil {
					pods[name] = selected
				}
			}
		}
	}
}

// readPodsOf returns the running pods that a NetworkPolicy selects.
func (t *tester) readPodsOf(ctx context.Context, policy *networkingv1.NetworkPolicy) (pods []connectivity.ClientPod, err error) {
	selector, err := metav1.LabelSelectorAsSelector(&policy.Spec.PodSelector)
	if err != nil {
		return nil, err
	}

	cached := metav1.ListOptions{LabelSelector: selector.String(), ResourceVersion: "0"}
	list, err := t.Clients.Core.CoreV1().Pods(policy.Namespace).List(ctx, cached)
	if err != nil {
		return nil, err
	}

	for _, pod := range list.Items {
		// NetworkPolicies do not apply to pods on the host network.
		if pod.Status.Phase != corev1.PodRunning || pod.Spec.HostNetwork {
			continue
		}
		client := connectivity.ClientPod{Name: pod.Name, Node: pod.Spec.NodeName, Labels: pod.Labels}
		for _, ip := range pod.Status.PodIPs {
			if addr, err := netip.ParseAddr(ip.IP); err == nil {
				client.Addrs = append(client.Addrs, addr)
			}
		}
		pods = append(pods, client)
	}
	return pods, nil
}

// nodesOfClientPods returns up to askedClientNodes nodes that run a speaker and a pod found by readClientPods. These
// nodes must be queried, because only a pod's own node sees its egress policy drop a packet.
func (t *tester) nodesOfClientPods() (nodes []string) {
	for _, service := range t.facts.Services {
		for _, pods := range service.ClientPods {
			for _, pod := range pods {
				_, lives := t.facts.Speakers[pod.Node]
				if lives && !slices.Contains(nodes, pod.Node) && len(nodes) < askedClientNodes {
					nodes = append(nodes, pod.Node)
				}
			}
		}
	}
	return nodes
}
