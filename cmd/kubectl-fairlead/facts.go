package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/election"
)

// resolve connects to the cluster, reads its state, and returns the names of the VIPs that arg
// stands for.
func (c *connection) resolve(ctx context.Context, arg string) (explain.Facts, []string, error) {
	if err := c.connect(); err != nil {
		return explain.Facts{}, nil, err
	}
	facts, err := c.facts(ctx)
	if err != nil {
		return explain.Facts{}, nil, err
	}
	names, _, err := c.findVIPs(ctx, facts, arg)
	return facts, names, err
}

// facts reads the state of the cluster. Only VIPs are required; missing rights for other objects
// are noted in Unread.
func (c *connection) facts(ctx context.Context) (explain.Facts, error) {
	facts := explain.Facts{Events: map[string][]corev1.Event{}}
	local, err := c.readVIPs(ctx, &facts)
	if err != nil {
		return facts, fmt.Errorf("read VIPs: %w", err)
	}
	noteUnread(&facts, c.readNodes(ctx, &facts), "candidates and excluded nodes are not shown")
	facts.Now = c.now() // heartbeats must not age while later requests take their time
	noteUnread(&facts, c.readLeases(ctx, &facts),
		"the holder is taken from the VIP's status; moves, speakers and other nodes are not shown")
	if facts.Heartbeats != nil && len(facts.Heartbeats) == 0 {
		facts.Unread = append(facts.Unread, fmt.Sprintf("namespace %s has no Lease of a speaker: "+
			"if Fairlead runs in another namespace, set --system-namespace", c.systemNamespace))
	}
	if local {
		noteUnread(&facts, c.readSlices(ctx, &facts),
			"other nodes are not shown for Services with externalTrafficPolicy Local")
	}
	return facts, nil
}

func noteUnread(facts *explain.Facts, err error, consequence string) {
	if err != nil {
		facts.Unread = append(facts.Unread, fmt.Sprintf("%v: %s", err, consequence))
	}
}

// readVIPs also reports whether EndpointSlices decide the candidates of any VIP.
func (c *connection) readVIPs(ctx context.Context, facts *explain.Facts) (local bool, err error) {
	vips, err := c.clients.Fairlead.FairleadV1alpha1().VIPs().List(ctx, metav1.ListOptions{})
	if err != nil {
		return false, err
	}
	for i := range vips.Items {
		vip := &vips.Items[i]
		if _, err := viprequest.ParseVIPName(vip.Name); err != nil || vip.DeletionTimestamp != nil {
			continue
		}
		facts.VIPs = append(facts.VIPs, vip)
		local = local || slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
			return f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal || vip.Spec.WithdrawWithoutBackends
		})
	}
	slices.SortFunc(facts.VIPs, func(a, b *v1alpha1.VIP) int {
		return cmp.Compare(a.Name, b.Name)
	})
	return local, nil
}

func (c *connection) readPools(ctx context.Context, facts *explain.Facts) error {
	list, err := c.clients.Fairlead.FairleadV1alpha1().VIPPools().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	facts.Pools = make(map[string]*v1alpha1.VIPPool, len(list.Items))
	for i := range list.Items {
		facts.Pools[list.Items[i].Name] = &list.Items[i]
	}
	return nil
}

// readNodeEvents reads what speakers have said about their Nodes.
func (c *connection) readNodeEvents(ctx context.Context, facts *explain.Facts) error {
	list, err := c.clients.Core.CoreV1().Events(metav1.NamespaceDefault).List(ctx,
		metav1.ListOptions{FieldSelector: "involvedObject.kind=Node,source=fairlead-speaker"})
	if err != nil {
		return err
	}
	facts.NodeEvents = map[string][]corev1.Event{}
	for _, event := range list.Items {
		facts.NodeEvents[event.InvolvedObject.Name] = append(facts.NodeEvents[event.InvolvedObject.Name], event)
	}
	return nil
}

func (c *connection) readNodes(ctx context.Context, facts *explain.Facts) error {
	list, err := c.clients.Core.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	facts.Nodes = make([]*corev1.Node, 0, len(list.Items))
	for i := range list.Items {
		facts.Nodes = append(facts.Nodes, &list.Items[i])
	}
	return nil
}

func (c *connection) readLeases(ctx context.Context, facts *explain.Facts) error {
	list, err := c.clients.Core.CoordinationV1().Leases(c.systemNamespace).List(ctx,
		metav1.ListOptions{LabelSelector: election.LabelLease})
	if err != nil {
		return err
	}
	facts.Heartbeats, facts.HolderLeases = map[string]election.Heartbeat{},
		map[string]election.Holding{}
	successions := election.Successions{}
	for i := range list.Items {
		lease := &list.Items[i]
		if node, isHeartbeat := strings.CutPrefix(lease.Name,
			election.HeartbeatName("")); isHeartbeat {
			heartbeat, err := election.ReadHeartbeat(node, lease)
			err = errors.Join(err, successions.Read(node, lease))
			if err != nil {
				facts.Unread = append(facts.Unread,
					fmt.Sprintf("Lease %s/%s: %v", lease.Namespace, lease.Name, err))
			}
			facts.Heartbeats[node] = heartbeat
		}
	}
	for i := range list.Items {
		lease := &list.Items[i]
		if vip, isHolderLease := strings.CutPrefix(lease.Name,
			election.HolderLeaseName("")); isHolderLease &&
			lease.Labels[election.LabelLease] == election.KindHolder {
			facts.HolderLeases[vip] = election.ReadHolder(lease, successions)
		}
	}
	return nil
}

func (c *connection) readSlices(ctx context.Context, facts *explain.Facts) error {
	all := c.clients.Core.DiscoveryV1().EndpointSlices(metav1.NamespaceAll)
	list, err := all.List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName})
	if err != nil {
		return err
	}
	facts.Slices = map[types.NamespacedName][]*discoveryv1.EndpointSlice{}
	for i := range list.Items {
		slice := &list.Items[i]
		service := types.NamespacedName{
			Namespace: slice.Namespace, Name: slice.Labels[discoveryv1.LabelServiceName],
		}
		facts.Slices[service] = append(facts.Slices[service], slice)
	}
	return nil
}

// readEvents reads the events of VIPs and nodes. Events of cluster-scoped objects are in the default
// namespace.
func (c *connection) readEvents(ctx context.Context, facts *explain.Facts, vips []string) {
	for _, vip := range vips {
		selector := fields.Set{
			"involvedObject.kind": "VIP", "involvedObject.name": vip,
		}.AsSelector().String()
		list, err := c.clients.Core.CoreV1().Events(metav1.NamespaceDefault).List(ctx,
			metav1.ListOptions{FieldSelector: selector})
		if err != nil {
			noteUnread(facts, err, "recent events are not shown")
			return
		}
		facts.Events[vip] = list.Items
	}
	noteUnread(facts, c.readNodeEvents(ctx, facts), "repairs on the nodes are not shown")
}

// findVIPs returns the names of the VIPs that arg stands for: an address in any notation, the name
// of a VIP or of a reservation, or a Service. A Service stands for all its VIPs, and is returned too.
func (c *connection) findVIPs(
	ctx context.Context, facts explain.Facts, arg string,
) (names []string, service types.NamespacedName, err error) {
	exists := func(name string) ([]string, types.NamespacedName, error) {
		if !slices.ContainsFunc(facts.VIPs,
			func(vip *v1alpha1.VIP) bool { return vip.Name == name }) {
			return nil, service, fmt.Errorf("there is no VIP %s: kubectl get vips.fairlead.dev lists all VIPs", arg)
		}
		return []string{name}, service, nil
	}
	if addr, err := netip.ParseAddr(arg); err == nil {
		return exists(viprequest.VIPName(addr.Unmap()))
	}
	if _, err := viprequest.ParseVIPName(arg); err == nil {
		return exists(arg)
	}
	namespace, name, qualified := strings.Cut(arg, "/")
	if !qualified {
		namespace, name = c.namespace, arg
		reservation, err := c.clients.Fairlead.FairleadV1alpha1().VIPs().Get(ctx, arg,
			metav1.GetOptions{})
		if addr, parse := netip.ParseAddr(reservedAddr(reservation, err)); parse == nil {
			return exists(viprequest.VIPName(addr))
		}
	}
	for _, vip := range facts.VIPs {
		if slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
			return f.Service.Namespace == namespace && f.Service.Name == name
		}) {
			names = append(names, vip.Name)
		}
	}
	if len(names) > 0 {
		return names, types.NamespacedName{Namespace: namespace, Name: name}, nil
	}
	return nil, service, c.explainMissingVIP(ctx, namespace, name)
}

// reservedAddr returns the address of a reservation, or an empty string if there is no such
// reservation.
func reservedAddr(claim *v1alpha1.VIP, err error) string {
	if err != nil {
		return ""
	}
	return claim.Spec.Address
}

// explainMissingVIP says why a Service has no VIP.
func (c *connection) explainMissingVIP(ctx context.Context, namespace, name string) error {
	service, err := c.clients.Core.CoreV1().Services(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("there is no VIP, no reservation and no Service %[2]s/%[1]s with the "+
			"name %[1]s: give an address, or a Service as namespace/name",
			name, namespace, name)
	}
	if err != nil {
		return fmt.Errorf("look why Service %s/%s has no VIP: %w", namespace, name, err)
	}
	s := surveyor{connection: c, in: explain.Installation{Namespace: c.systemNamespace}}
	s.read("vippools", s.readPools(ctx, &s.facts))
	s.readDeployments(ctx)
	s.facts.Now = s.now()
	s.readLeader(ctx)
	text := fmt.Sprintf("Service %s/%s has no VIP: %s", namespace, name, explain.Pending(s.facts, s.in, service))
	return &exitError{statusUnhealthy, errors.New(text)}
}
