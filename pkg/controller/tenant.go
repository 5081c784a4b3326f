package controller

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// tenant describes what a requester puts on a VIP: the frontends of a Service, the frontends and the
// owner entry of a ConfigMap, or the owner entry of a reservation.
type tenant struct {
	requester ipam.Requester
	// frontends returns the tenant's frontends for an address of a family.
	frontends func(corev1.IPFamily) []v1alpha1.Frontend
	// shown has the addresses in the status of a Service.
	shown []netip.Addr
	// owner is the tenant's owner entry, or nil.
	owner *v1alpha1.Owner
	// namespace limits the address of a reservation to the Services of a namespace. "" means no
	// limit.
	namespace string
	// keepsOld keeps the tenant's old frontends besides the new frontends, because a line of the
	// ConfigMap is invalid.
	keepsOld bool
	// obstacle says why the tenant cannot join the other tenants of a VIP. The result is "" if it
	// can.
	obstacle func(*v1alpha1.VIP) string
}

// serviceTenant puts the frontends of a Service on a VIP.
func serviceTenant(request viprequest.Request, r *ipam.Request) tenant {
	return tenant{requester: r.Requester, frontends: request.Frontends,
		obstacle: func(vip *v1alpha1.VIP) string { return ipam.Obstacle(vip, r) }}
}

// reservationTenant keeps a VIP for a reservation.
func reservationTenant(reservation *v1alpha1.VIP, r *ipam.Request) tenant {
	return tenant{
		requester: r.Requester,
		frontends: func(corev1.IPFamily) []v1alpha1.Frontend { return nil },
		owner: &v1alpha1.Owner{Kind: v1alpha1.OwnerVIP, Name: reservation.Name,
			UID: string(reservation.UID)},
		namespace: reservation.Spec.Namespace,
		obstacle:  func(vip *v1alpha1.VIP) string { return ipam.Obstacle(vip, r) },
	}
}

// owns reports whether the tenant put a frontend on a VIP.
func (t tenant) owns(f v1alpha1.Frontend) bool { return ipam.RequesterOfFrontend(f) == t.requester }

// crowdedOut reports whether a Service has no frontend in the new spec of a VIP, because other
// Services have all its ports.
func (t tenant) crowdedOut(spec v1alpha1.VIPSpec) bool {
	return t.owner == nil && !slices.ContainsFunc(spec.Frontends, t.owns)
}

// isManaged reports whether the controller created a VIP object. The controller may delete only
// such objects.
func isManaged(vip *v1alpha1.VIP) bool {
	return vip.Labels[v1alpha1.LabelManagedBy] == v1alpha1.ManagedBy
}

// specFor returns the spec of a VIP with a tenant: the settings of the pool, the tenant's
// frontends, and the unchanged frontends of other tenants. If another tenant has a port already,
// specFor leaves the port to that tenant and names the conflict. The VIP keeps its settings if the
// pool was deleted, and keeps the settings that a user wrote into a VIP object of his own.
func (c *Controller) specFor(
	t tenant, vip *v1alpha1.VIP, addr netip.Addr,
) (spec v1alpha1.VIPSpec, conflicts []string) {
	spec = *vip.Spec.DeepCopy()
	spec.Address = cmp.Or(spec.Address, addr.String())
	if spec.FreedAt != nil { // the address has a tenant again
		spec.FreedAt, spec.Namespace = nil, ""
	}
	if t.owner != nil && t.owner.Kind == v1alpha1.OwnerVIP && isManaged(vip) {
		spec.Namespace = t.namespace
	}
	p := c.allocator.PoolOf(addr, vip.Spec.Pool)
	fromPool(&spec, p, isManaged(vip), c.nodes.knownNetworks())
	var old, others []v1alpha1.Frontend
	for _, f := range spec.Frontends {
		if t.owns(f) {
			old = append(old, f)
		} else {
			others = append(others, f)
		}
	}
	previous := old
	if vip.Spec.Pool == "" {
		previous = nil // no setting came from a pool
	}
	others, conflicts = t.join(others, addr, p, previous)
	c.settleInternalTraffic(t, others, previous, p)
	if t.keepsOld {
		others = slices.Concat(others, slices.DeleteFunc(old, func(f v1alpha1.Frontend) bool {
			return clash(others, f)
		}))
	}
	spec.Frontends = others
	viprequest.SortFrontends(spec.Frontends)
	if t.owner != nil {
		if at := slices.IndexFunc(spec.Owners, func(o v1alpha1.Owner) bool {
			return ipam.RequesterOfOwner(o) == t.requester
		}); at >= 0 {
			spec.Owners[at] = *t.owner
		} else {
			spec.Owners = append(spec.Owners, *t.owner)
		}
	}
	return spec, conflicts
}

// join adds the tenant's frontends to those of other tenants, with the settings of a pool. previous are
// the tenant's frontends so far.
func (t tenant) join(
	others []v1alpha1.Frontend, addr netip.Addr, p *v1alpha1.VIPPool, previous []v1alpha1.Frontend,
) (all []v1alpha1.Frontend, conflicts []string) {
	crowded := false
	for _, f := range t.frontends(corev1.IPFamily(iprange.FamilyOf(addr))) {
		f.InternalTraffic = "" // a Service with an invalid value brings its earlier frontends
		f, problem := withSettings(f, p, previous)
		f, ofHeader := withHeader(f, p, previous)
		problem = cmp.Or(problem, ofHeader)
		switch at := slices.IndexFunc(others, func(o v1alpha1.Frontend) bool {
			return o.Port == f.Port && o.Protocol == f.Protocol
		}); {
		case relayClash(f, others) != "":
			crowded, problem = true, relayClash(f, others)
		case at < 0:
			others = append(others, f)
		case keyOfReference(others[at].Service) != keyOfReference(f.Service):
			crowded = true
			problem = fmt.Sprintf("port %s of %s is that of Service %s; "+
				"use another port, or another address",
				viprequest.PortString(f), addr, keyOfReference(others[at].Service))
		case ipam.RequesterOfFrontend(f).Kind == ipam.KindService: // mapped to its own address
			others[at] = f
		}
		if problem != "" && !slices.Contains(conflicts, problem) {
			conflicts = append(conflicts, problem)
		}
	}
	return others, append(conflicts, settleDelegation(t, others, crowded)...)
}
