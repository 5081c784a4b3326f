package controller

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// annotationServiceJoinOrder on a VIP lists the Services that joined an address that was already in use, in the order in which
// they joined. When two Services can no longer share, the one that joined later moves.
const annotationServiceJoinOrder = v1alpha1.GroupName + "/joined"

// frontendByService returns one frontend for each Service that requested the VIP itself, rather than through a
// ConfigMap.
func frontendByService(vip *v1alpha1.VIP) map[ipam.Requester]v1alpha1.Frontend {
	sharers := map[ipam.Requester]v1alpha1.Frontend{}
	for _, f := range vip.Spec.Frontends {
		if r := ipam.RequesterOfFrontend(f); r.Kind == ipam.KindService {
			sharers[r] = f
		}
	}
	return sharers
}

// updateJoinAnnotations updates annotationServiceJoinOrder and annotationAllocatedViaConfigMap of a VIP before the requester's frontends are
// added. A Service whose status already shows the address does not count as joining: its VIP object was lost, or
// another load balancer allocated the address.
func updateJoinAnnotations(vip *v1alpha1.VIP, b vipBinding) {
	present := map[string]bool{}
	for r := range frontendByService(vip) {
		present[r.NamespacedName.String()] = true
	}
	name := b.requester.NamespacedName.String()
	update := func(annotation string, adds bool) {
		listed := slices.DeleteFunc(strings.Split(vip.Annotations[annotation], ","), func(name string) bool { return !present[name] })
		if adds {
			listed = append(listed, name)
		}
		delete(vip.Annotations, annotation)
		if len(listed) > 0 {
			metav1.SetMetaDataAnnotation(&vip.ObjectMeta, annotation, strings.Join(listed, ","))
		}
	}
	addr, _ := ipam.AddressOf(vip)
	isNewcomer := b.requester.Kind == ipam.KindService && !present[name] && !slices.Contains(b.addressesInStatus, addr)
	update(annotationServiceJoinOrder, isNewcomer && len(present) > 0)
	update(annotationAllocatedViaConfigMap, isNewcomer && ipam.IsMappedTo(vip, b.request))
}

// joinedVIPBefore reports whether Service a joined a VIP before Service b. If annotationServiceJoinOrder lists neither, the older
// Service comes first. A deleted Service never comes first.
func (c *Controller) joinedVIPBefore(vip *v1alpha1.VIP, a, b ipam.Requester) bool {
	first, exists := c.cachedService(a.NamespacedName.String())
	second, existsToo := c.cachedService(b.NamespacedName.String())
	if !exists || !existsToo {
		return exists
	}
	joined := strings.Split(vip.Annotations[annotationServiceJoinOrder], ",")
	return cmp.Or(
		slices.Index(joined, a.NamespacedName.String())-slices.Index(joined, b.NamespacedName.String()),
		ipam.CompareAge(&ipam.Request{Requester: a, Created: first.CreationTimestamp.Time},
			&ipam.Request{Requester: b, Created: second.CreationTimestamp.Time}),
	) < 0
}

// mayShareAddress reports whether the Services of two frontends agree to share an address. It ignores port conflicts, which
// only keep the later Service from getting that port.
func mayShareAddress(a, b v1alpha1.Frontend) bool { return whyCannotShareAddress(a, b) == "" }

// whyCannotShareAddress explains to the owner of frontend a why mayShareAddress is false, or returns "".
func whyCannotShareAddress(a, b v1alpha1.Frontend) string {
	a.Port, a.EndPort = 0, 0
	return viprequest.Disagreement(a, b)
}

// conflictingEarlierFrontends returns one frontend of each Service that joined a VIP before the requester and cannot share the
// address with it. Services that must leave the VIP themselves do not count.
func (c *Controller) conflictingEarlierFrontends(vip *v1alpha1.VIP, r *ipam.Request) (objectors []v1alpha1.Frontend) {
	if len(r.Frontends) == 0 {
		return nil
	}
	sharers := frontendByService(vip)
	delete(sharers, r.Requester)
	mustLeave := func(service ipam.Requester) bool {
		for other, f := range sharers {
			if other != service && !mayShareAddress(sharers[service], f) && c.joinedVIPBefore(vip, other, service) {
				return true
			}
		}
		return false
	}
	for other, f := range sharers {
		if !mayShareAddress(r.Frontends[0], f) && c.joinedVIPBefore(vip, other, r.Requester) && !mustLeave(other) {
			objectors = append(objectors, f)
		}
	}
	return objectors
}

// suspendLocalTrafficPolicy handles a Service with externalTrafficPolicy Local that must leave a shared VIP. It returns a
// binding with the policy Cluster, and a warning. Otherwise the location of this Service's pods would restrict which
// nodes can hold the VIP for the Services that stay. In all other cases it returns the binding unchanged.
func (c *Controller) suspendLocalTrafficPolicy(b vipBinding, vip *v1alpha1.VIP, r *ipam.Request) (vipBinding, []string) {
	isLocal := func(f v1alpha1.Frontend) bool {
		return f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	}
	if !slices.ContainsFunc(r.Frontends, isLocal) || len(c.conflictingEarlierFrontends(vip, r)) == 0 {
		return b, nil
	}
	wanted := b.frontendsForFamily
	b.frontendsForFamily = func(family corev1.IPFamily) []v1alpha1.Frontend {
		frontends := slices.Clone(wanted(family))
		for i := range frontends {
			frontends[i].ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyCluster
			frontends[i].HealthCheckNodePort = 0
		}
		return frontends
	}
	return b, []string{fmt.Sprintf("externalTrafficPolicy Local has no effect, because %s is shared with another Service, "+
		"which had the address first. Request a separate address for this Service", vip.Spec.Address)}
}

// warnIfNotShared records an event that explains why a Service with a sharing key got a separate address.
func (c *Controller) warnIfNotShared(r *ipam.Request, allocation ipam.Allocation) {
	if allocation.NotShared == "" {
		return
	}
	if svc, exists := c.cachedService(r.Requester.NamespacedName.String()); exists {
		text := fmt.Sprintf("allocated the separate address %s, because %s", allocation.Address, allocation.NotShared)
		c.config.Recorder.Event(svc, corev1.EventTypeWarning, ReasonNotShared, truncateMessage(text))
	}
}
