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

// annotationJoined on a VIP lists the Services that came to the address after others, in the order of their
// arrival. When sharing ends, the later Service moves.
const annotationJoined = v1alpha1.GroupName + "/joined"

// frontendByService returns one frontend of each Service that asked for a VIP.
func frontendByService(vip *v1alpha1.VIP) map[ipam.Requester]v1alpha1.Frontend {
	sharers := map[ipam.Requester]v1alpha1.Frontend{}
	for _, f := range vip.Spec.Frontends {
		if r := ipam.RequesterOfFrontend(f); r.Kind == ipam.KindService {
			sharers[r] = f
		}
	}
	return sharers
}

// updateJoinAnnotations updates annotationJoined and annotationGuests of a VIP that is about to get the frontends of a requester. A Service
// whose status shows the address is no newcomer: its VIP object was lost, or another load balancer gave the address.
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
	isNewcomer := b.requester.Kind == ipam.KindService && !present[name] && !slices.Contains(b.publishedAddresses, addr)
	update(annotationJoined, isNewcomer && len(present) > 0)
	update(annotationGuests, isNewcomer && ipam.IsMappedTo(vip, b.request))
}

// joinedBefore reports whether Service a joined a VIP before Service b. If annotationJoined does not tell, the
// older Service counts as earlier. A deleted Service is never the earlier one.
func (c *Controller) joinedBefore(vip *v1alpha1.VIP, a, b ipam.Requester) bool {
	first, exists := c.cachedService(a.NamespacedName.String())
	second, existsToo := c.cachedService(b.NamespacedName.String())
	if !exists || !existsToo {
		return exists
	}
	joined := strings.Split(vip.Annotations[annotationJoined], ",")
	return cmp.Or(
		slices.Index(joined, a.NamespacedName.String())-slices.Index(joined, b.NamespacedName.String()),
		ipam.CompareAge(&ipam.Request{Requester: a, Created: first.CreationTimestamp.Time},
			&ipam.Request{Requester: b, Created: second.CreationTimestamp.Time}),
	) < 0
}

// mayShare reports whether the Services of two frontends agree to share an address. If they want the same port, the
// port stays closed for the later one.
func mayShare(a, b v1alpha1.Frontend) bool { return whyCannotShare(a, b) == "" }

// whyCannotShare tells the Service of frontend a why mayShare is false.
func whyCannotShare(a, b v1alpha1.Frontend) string {
	a.Port, a.EndPort = 0, 0
	return viprequest.Disagreement(a, b)
}

// incompatibleSharers returns a frontend of each Service that joined a VIP before the requester, and does not agree to
// share with it. Services that must leave the VIP themselves do not count.
func (c *Controller) incompatibleSharers(vip *v1alpha1.VIP, r *ipam.Request) (objectors []v1alpha1.Frontend) {
	if len(r.Frontends) == 0 {
		return nil
	}
	sharers := frontendByService(vip)
	delete(sharers, r.Requester)
	mustLeave := func(service ipam.Requester) bool {
		for other, f := range sharers {
			if other != service && !mayShare(sharers[service], f) && c.joinedBefore(vip, other, service) {
				return true
			}
		}
		return false
	}
	for other, f := range sharers {
		if !mayShare(r.Frontends[0], f) && c.joinedBefore(vip, other, r.Requester) && !mustLeave(other) {
			objectors = append(objectors, f)
		}
	}
	return objectors
}

// suspendLocalPolicy returns the binding with externalTrafficPolicy Cluster, and a note, if its Service has the
// policy Local and must leave a shared VIP. Until the Service has another address, its policy must not keep
// nodes from holding the VIP for the earlier Services. In all other cases the binding stays as it is.
func (c *Controller) suspendLocalPolicy(b vipBinding, vip *v1alpha1.VIP, r *ipam.Request) (vipBinding, []string) {
	isLocal := func(f v1alpha1.Frontend) bool {
		return f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	}
	if !slices.ContainsFunc(r.Frontends, isLocal) || len(c.incompatibleSharers(vip, r)) == 0 {
		return b, nil
	}
	wanted := b.frontends
	b.frontends = func(family corev1.IPFamily) []v1alpha1.Frontend {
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

// warnIfNotShared tells a Service with a share key why it got an address of its own.
func (c *Controller) warnIfNotShared(r *ipam.Request, allocation ipam.Allocation) {
	if allocation.NotShared == "" {
		return
	}
	if svc, exists := c.cachedService(r.Requester.NamespacedName.String()); exists {
		text := fmt.Sprintf("allocated the separate address %s, because %s", allocation.Address, allocation.NotShared)
		c.config.Recorder.Event(svc, corev1.EventTypeWarning, ReasonNotShared, truncateMessage(text))
	}
}
