package controller

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// Reasons of events about ConfigMaps.
const (
	// ReasonMapped (Normal) names a new address and its Services.
	ReasonMapped = "Mapped"
	// ReasonUnmapped (Normal) names released addresses.
	ReasonUnmapped = "Unmapped"
	// ReasonBadEntry (Warning) names a key, the problem of its value, and the remedy. The other
	// entries keep working.
	ReasonBadEntry = "BadEntry"
)

// reconcileMap reconciles the VIPs of a ConfigMap with its entries.
func (c *Controller) reconcileMap(ctx context.Context, key types.NamespacedName) error {
	cm, known := c.maps.get(key)
	if !known {
		return nil // the informer has not listed the ConfigMaps yet, and will queue them all
	}
	return reconcile(ctx, c, ipam.ConfigMap(key), kind[*corev1.ConfigMap]{
		cached: func() (*corev1.ConfigMap, bool) { return cm, cm != nil },
		read: func(ctx context.Context) (*corev1.ConfigMap, error) {
			return c.maps.read(ctx, c.config.Core, key)
		},
		asks:  c.maps.matches,
		serve: c.mapAddresses,
		end: func(context.Context, *corev1.ConfigMap, []*v1alpha1.VIP) error {
			c.maps.forget(key)
			return nil
		},
	})
}

// mapAddresses maps the addresses that a ConfigMap names, and releases the others that it has.
func (c *Controller) mapAddresses(
	ctx context.Context, cm *corev1.ConfigMap, own []*v1alpha1.VIP,
) error {
	r := ipam.ConfigMap(types.NamespacedName{Namespace: cm.Namespace, Name: cm.Name})
	mappings, err := viprequest.FromConfigMap(cm.Data)
	problems := splitErrors(err)
	c.maps.link(r.NamespacedName, mappings)
	var errs []error
	for i := range mappings {
		found, err := c.mapAddress(ctx, cm, r, &mappings[i])
		problems, errs = append(problems, found...), append(errs, err)
		own = slices.DeleteFunc(own, func(vip *v1alpha1.VIP) bool {
			return vip.Name == viprequest.VIPName(mappings[i].Addr)
		})
	}
	err = c.release(ctx, r, own)
	if err == nil && len(own) > 0 {
		c.config.Recorder.Event(cm, corev1.EventTypeNormal, ReasonUnmapped,
			clip("released "+listAddresses(own)))
	}
	err = errors.Join(append(errs, err)...)
	if onlyConflicts(err) {
		return err // the next attempt knows all problems
	}
	for _, text := range c.maps.newProblems(r.NamespacedName, problems) {
		c.config.Recorder.Event(cm, corev1.EventTypeWarning, ReasonBadEntry, clip(text))
	}
	return err
}

func splitErrors(err error) (texts []string) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, e := range joined.Unwrap() {
			texts = append(texts, e.Error())
		}
	}
	return texts
}

// mapAddress reconciles one VIP with the entries of a ConfigMap. It reports problems on the
// ConfigMap and on the VIP.
func (c *Controller) mapAddress(
	ctx context.Context, cm *corev1.ConfigMap, r ipam.Requester, m *viprequest.Mapping,
) (problems []string, err error) {
	where := fmt.Sprintf("key %q: ", m.Keys[0])
	if why := unusable(m.Addr); why != "" {
		return []string{where + why}, nil
	}
	if why := c.allocator.DescribeOwner(m.Addr); why != "" {
		return []string{where + why}, nil
	}
	frontends, problems := c.mappedFrontends(m, r.NamespacedName)
	t := mappingTenant(r, m, frontends)
	vip, problem, err := c.placeMapping(ctx, cm, t, m)
	if apierrors.IsInvalid(err) {
		return append(problems, where+err.Error()), nil
	}
	if err != nil {
		return problems, err
	}
	if vip == nil {
		return append(problems, where+problem), nil
	}
	vip, conflicts, err := c.syncVIP(ctx, t, vip)
	if apierrors.IsInvalid(err) { // because of an annotation of a Service
		return append(problems, where+err.Error()), nil
	}
	if err != nil {
		return problems, err
	}
	for _, text := range conflicts {
		problems = append(problems, where+text)
	}
	problems = append(problems, c.mappedNotices(m, vip)...)
	condition := metav1.Condition{Type: v1alpha1.VIPMapped, Status: metav1.ConditionTrue,
		Reason:  v1alpha1.VIPReasonMapped,
		Message: "the VIP serves all entries of ConfigMaps for its address"}
	if text := c.maps.problemsOf(vip.Name, r.NamespacedName, problems); text != "" {
		condition.Status, condition.Reason, condition.Message = metav1.ConditionFalse,
			v1alpha1.VIPReasonNotMapped, clip(text)
	}
	_, err = c.writeCondition(ctx, r, vip, condition)
	return problems, err
}

// mappedNotices names the annotations and settings of mapped Services that have no effect.
func (c *Controller) mappedNotices(m *viprequest.Mapping, vip *v1alpha1.VIP) (problems []string) {
	for _, target := range m.Targets {
		svc, exists := c.service(target.Service.String())
		if !exists {
			continue
		}
		for _, text := range append(remarksOn(target.Service, vip), c.config.Rules.MappedNotices(svc)...) {
			problems = append(problems, fmt.Sprintf("key %q: Service %s: %s", target.Key, target.Service, text))
		}
	}
	return problems
}

// unusable says why no client could connect to an address. The result is "" if clients can.
func unusable(addr netip.Addr) string {
	if _, err := iprange.ParseRange(addr.String()); err != nil {
		return err.Error()
	}
	return ""
}

// placeMapping finds or creates the VIP object of a mapped address. If another requester has the
// address, the VIP is nil, and the text names the problem.
func (c *Controller) placeMapping(
	ctx context.Context, cm *corev1.ConfigMap, t tenant, m *viprequest.Mapping,
) (*v1alpha1.VIP, string, error) {
	if vip, exists := c.vip(viprequest.VIPName(m.Addr)); exists {
		has := vip.DeletionTimestamp == nil && slices.Contains(ipam.RequestersOf(vip), t.requester)
		why := t.obstacle(vip)
		switch {
		case why != "" && has: // the ConfigMap no longer names the Service that has the address
			return nil, ipam.DescribeConflict(vip, why), c.leave(ctx, t.requester, vip)
		case why != "": // a change of the VIP queues the ConfigMap
			return nil, ipam.DescribeConflict(vip, why), nil
		case has:
			return vip, "", nil
		}
	}
	allocation := ipam.Allocation{Family: iprange.FamilyOf(m.Addr), Address: m.Addr, MayJoin: true}
	if p := c.allocator.PoolOf(m.Addr, ""); p != nil {
		allocation.Pool = p.Name
	}
	vip, err := c.occupy(ctx, t, allocation)
	if err != nil {
		return nil, "", err
	}
	names := make([]string, 0, len(m.Targets))
	for _, target := range m.Targets {
		names = append(names, target.Service.String())
	}
	klog.FromContext(ctx).Info("Mapped address", "address", m.Addr, "services", names)
	what := "no Service: the address is bound, and answers no port"
	switch {
	case m.OpensPorts():
		what = "no Service: all ports are open to other programs of the node that holds it"
	case len(names) > 0:
		what = "Service " + strings.Join(names, ", ")
	}
	c.config.Recorder.Eventf(cm, corev1.EventTypeNormal, ReasonMapped, "%s is up for %s", m.Addr,
		what)
	return vip, "", nil
}

// mappingTenant puts the entries of a ConfigMap for one address on a VIP.
func mappingTenant(r ipam.Requester, m *viprequest.Mapping, frontends []v1alpha1.Frontend) tenant {
	return tenant{
		requester: r,
		frontends: func(corev1.IPFamily) []v1alpha1.Frontend { return frontends },
		owner: &v1alpha1.Owner{Kind: v1alpha1.OwnerConfigMap, Namespace: r.Namespace, Name: r.Name,
			OpenPorts: m.OpensPorts()},
		keepsOld: m.Unsure,
		obstacle: func(vip *v1alpha1.VIP) string {
			for _, f := range vip.Spec.Frontends {
				if ipam.RequesterOfFrontend(f).Kind == ipam.KindService &&
					!slices.ContainsFunc(m.Targets, func(t viprequest.Target) bool {
						return t.Service == keyOfReference(f.Service)
					}) {
					return "it is that of Service " + keyOfReference(f.Service).String()
				}
			}
			return ""
		},
	}
}

// mappedFrontends returns the frontends of the Services that a ConfigMap maps to an address. If a
// Service is missing, the address still serves the other Services.
func (c *Controller) mappedFrontends(
	m *viprequest.Mapping, key types.NamespacedName,
) (frontends []v1alpha1.Frontend, problems []string) {
	family := viprequest.FamilyOf(m.Addr)
	// The owner of a mapped Service may be a tenant, who could add any number of ports.
	excess := func(svc *corev1.Service) string {
		size := ipam.SizeOf(len(svc.Spec.Ports), len(svc.Spec.LoadBalancerSourceRanges))
		return size.Excess(c.allocator.PoolOf(m.Addr, ""))
	}
	for _, target := range m.Targets {
		say := func(format string, args ...any) {
			problems = append(problems, fmt.Sprintf("key %q: Service %s ", target.Key,
				target.Service)+fmt.Sprintf(format, args...))
		}
		svc, exists := c.service(target.Service.String())
		if !exists {
			say("does not exist: create it, or correct the line; %s stays up", m.Addr)
			continue
		}
		if svc.Spec.Type == corev1.ServiceTypeExternalName {
			say("is of type ExternalName and has no endpoints: map a Service with pods; %s stays up "+
				"and answers no port for it", m.Addr)
			continue
		}
		made, err := target.Frontends(svc, family, key.String())
		switch {
		case err != nil:
			say("cannot be used: %v", err)
		case excess(svc) != "":
			say("cannot be used: %s", excess(svc))
			continue
		case len(made) == 0:
			say("has no port: add the ports that are to answer on %s", m.Addr)
		case len(svc.Spec.IPFamilies) > 0 && !slices.Contains(svc.Spec.IPFamilies, family):
			say("has no %s endpoints, and %s is %s: add %s to its spec.ipFamilies", family, m.Addr,
				family, family)
		case viprequest.DescribeClosed(made, family) != "":
			say("is closed: %s", viprequest.DescribeClosed(made, family))
		}
		for _, f := range made {
			if other := slices.IndexFunc(frontends, func(o v1alpha1.Frontend) bool {
				return clash([]v1alpha1.Frontend{o}, f)
			}); other >= 0 {
				say("has port %s, and so has Service %s of the same address: use two addresses",
					viprequest.PortString(f),
					keyOfReference(frontends[other].Service))
				continue
			}
			frontends = append(frontends, f)
		}
	}
	return frontends, problems
}
