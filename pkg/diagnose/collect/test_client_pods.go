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
	// maxEgressPolicies limits the policies whose pods a test reads.
	maxEgressPolicies = 8
	// askedClientNodes is how many nodes of these pods trace their packets.
	askedClientNodes = 8
)

// readClientPods reads the pods of the NetworkPolicies that admit egress to only one of a VIP and its backends.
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
				// The right to list pods may be missing. The test then names the policy, and no pod.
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
		if pod.Status.Phase != corev1.PodRunning || pod.Spec.HostNetwork { // no policy applies to the host's network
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

// nodesOfClientPods returns some nodes that have such pods, and a speaker. Only a pod's own node sees its egress
// policy drop a packet.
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
