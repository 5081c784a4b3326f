package collect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// askedAnnouncers is how many of the nodes that announce a VIP by BGP are asked. With
	// externalTrafficPolicy Local each has other backends, so more are asked.
	askedAnnouncers      = 5
	askedLocalAnnouncers = 50
	// askedLANNodes is how many nodes send an ARP or NDP probe for a VIP.
	askedLANNodes = 2
	// askedPodNodes is how many nodes probe their own pods at first. The nodes of failed pods follow.
	askedPodNodes = 3
)

// planVIP returns what to test of a VIP, and the nodes to ask. A node that serves comes first.
func (t *tester) planVIP(cluster *explain.Cluster, vip *v1alpha1.VIP) (way *connectivity.Target, asked []string) {
	var service *corev1.Service
	if namespace, name, named := strings.Cut(t.question.Service, "/"); named {
		service = t.facts.Services[t.question.Service].Object
		if service == nil {
			service = &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}
		}
	}
	answer := cluster.ExplainFor(vip, service)
	way = &connectivity.Target{VIP: vip, Verdict: answer.Verdict, LacksPeer: answer.LacksPeer}
	way.Frontends, _ = t.question.Frontends(vip)
	if answer.Node != "" && vip.Status.Node != "" {
		way.Holder = answer.Node
		asked = append([]string{way.Holder}, t.nodesOnLAN(vip, answer)...)
		if len(asked) > 1 {
			way.Client = asked[1]
			way.ClientIsNextHolder = len(answer.Next) > 0 && answer.Next[0].Node == asked[1]
		}
	}
	way.Announcers = model.Map(answer.Announced, func(a explain.Announcer) string { return a.Node })
	if vip.Spec.ByBGP() && len(t.options.Nodes) > 0 {
		way.Client = cmp.Or(way.Client, t.options.Nodes[0])
		return way, append(asked, t.options.Nodes...)
	}
	limit := askedAnnouncers
	announcers := slices.Clone(way.Announcers)
	if slices.ContainsFunc(way.Frontends, func(f *v1alpha1.Frontend) bool {
		return f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	}) {
		limit = askedLocalAnnouncers
	}
	if len(announcers) == 0 { // nodes without a session serve, too
		for _, unrouted := range slices.Concat(answer.Unrouted, answer.Withheld) {
			announcers = append(announcers, unrouted.Node)
		}
	}
	rand.Shuffle(len(announcers), func(a, b int) { announcers[a], announcers[b] = announcers[b], announcers[a] })
	if !vip.Spec.OnLAN() && len(announcers) > 0 { // other nodes may have no route to the VIP, and need none
		way.Client = announcers[0]
	}
	return way, append(asked, announcers[:min(len(announcers), limit)]...)
}

// nodesOfPods returns some nodes that have ready pods of the Services, and a speaker.
func (t *tester) nodesOfPods() (nodes []string) {
	for _, service := range t.facts.Services {
		for _, slice := range service.Slices {
			for _, endpoint := range slice.Endpoints {
				node := *cmp.Or(endpoint.NodeName, new(""))
				_, lives := t.facts.Speakers[node]
				if lives && *cmp.Or(endpoint.Conditions.Ready, new(true)) && !slices.Contains(nodes, node) && len(nodes) < askedPodNodes {
					nodes = append(nodes, node)
				}
			}
		}
	}
	return nodes
}

// nodesOnLAN returns nodes that can send an ARP or NDP probe for a VIP, the next candidates first.
func (t *tester) nodesOnLAN(vip *v1alpha1.VIP, answer explain.Answer) (nodes []string) {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // the API server has checked it
	others := model.Map(answer.Next, func(next explain.Candidate) string { return next.Node })
	for i, node := range append(others, slices.Sorted(maps.Keys(t.facts.Speakers))...) {
		named := vip.Spec.Interfaces
		if i >= len(others) {
			named = nil // the interface of that name may be on another LAN
		}
		if _, err := plan.Interface(t.facts.Speakers[node].Interfaces, addr, named); err == nil &&
			node != answer.Node && !slices.Contains(nodes, node) && len(nodes) < askedLANNodes {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// readServices reads the Services of the selected frontends, their EndpointSlices, and the NetworkPolicies.
func (t *tester) readServices(ctx context.Context, cluster *explain.Cluster, names []string) {
	t.facts.Services = map[string]connectivity.Service{}
	policies := sync.OnceValues(func() (*networkingv1.NetworkPolicyList, error) {
		namespace, _, _ := strings.Cut(t.question.Service, "/")
		cached := metav1.ListOptions{ResourceVersion: "0"}
		list, err := t.Clients.Core.NetworkingV1().NetworkPolicies("").List(ctx, cached)
		if apierrors.IsForbidden(err) && namespace != "" {
			return t.Clients.Core.NetworkingV1().NetworkPolicies(namespace).List(ctx, cached)
		}
		return list, err
	})
	for _, name := range names {
		frontends, _ := t.question.Frontends(cluster.VIP(name))
		for _, f := range frontends {
			if _, known := t.facts.Services[connectivity.ServiceOf(f)]; known {
				continue
			}
			service, err := t.readBackends(ctx, f.Service.Namespace, f.Service.Name)
			if list, err := policies(); err == nil {
				service.Policies = list.Items
			} else {
				service.PoliciesUnread = true
			}
			t.facts.Services[connectivity.ServiceOf(f)] = service
			if err != nil {
				t.facts.Unread = append(t.facts.Unread, err.Error()+". Pod names are not shown, and missing backends cannot be "+
					"explained")
			}
		}
	}
}

func (t *tester) readBackends(ctx context.Context, namespace, name string) (service connectivity.Service, err error) {
	list, err := t.Clients.Core.DiscoveryV1().EndpointSlices(namespace).List(ctx,
		metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + name})
	if err != nil {
		return service, err
	}
	var pod *corev1.ObjectReference
	for i, slice := range list.Items {
		service.Slices = append(service.Slices, &list.Items[i])
		if len(slice.Endpoints) > 0 && slice.Endpoints[0].TargetRef != nil {
			pod = slice.Endpoints[0].TargetRef
		}
	}
	if pod != nil {
		// The pod only gives hints, so the right to read it may be missing.
		if found, err := t.Clients.Core.CoreV1().Pods(namespace).Get(ctx, pod.Name, metav1.GetOptions{}); err == nil {
			service.PodPorts = declaredPorts(found)
			service.PodLabels = found.Labels
		}
	}
	object, err := t.Clients.Core.CoreV1().Services(namespace).Get(ctx, name, metav1.GetOptions{})
	if err == nil {
		service.Object = object
	}
	return service, err
}

// declaredPorts lists the ports of a pod's containers.
func declaredPorts(pod *corev1.Pod) string {
	const limit = 8
	var ports []string
	for _, container := range pod.Spec.Containers {
		for _, port := range container.Ports {
			ports = append(ports, strings.TrimPrefix(fmt.Sprintf("%s=%d/%s", port.Name, port.ContainerPort, port.Protocol), "="))
		}
	}
	if len(ports) == 0 {
		return ""
	}
	return fmt.Sprintf("pod %s declares %s", pod.Name, strings.Join(ports[:min(len(ports), limit)], ", "))
}
