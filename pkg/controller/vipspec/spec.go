package vipspec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// Contribution describes what one requester adds to the spec of a VIP. A Service adds frontends, an address reservation
// adds an entry in spec.owners, and a ConfigMap adds both.
type Contribution struct {
	Requester ipam.Requester
	// FrontendsForFamily returns the frontends (ports) that the requester adds to a VIP of the given IP family.
	FrontendsForFamily func(corev1.IPFamily) []v1alpha1.Frontend
	// Owner is the requester's entry in the VIP's spec.owners. It is nil for a Service.
	Owner *v1alpha1.Owner
	// ReservedForNamespace is set only for an address reservation. It is the only namespace whose Services may use the
	// reserved address. If it is empty, all namespaces may.
	ReservedForNamespace string
	// HasLegacySourceRanges is the result of viprequest.HasLegacySourceRanges.
	HasLegacySourceRanges bool
	// CalicoOptOut is the result of the function with this name.
	CalicoOptOut string
}

// Owns reports whether the requester added a frontend.
func (c Contribution) Owns(f v1alpha1.Frontend) bool {
	return ipam.RequesterOfFrontend(f) == c.Requester
}

// IsServiceWithoutPorts reports whether the requester is a Service that has none of the frontends of a VIP, because
// other Services have all its ports.
func (c Contribution) IsServiceWithoutPorts(frontends []v1alpha1.Frontend) bool {
	return c.Owner == nil && !slices.ContainsFunc(frontends, c.Owns)
}

// split returns the frontends of the requester, and those of all other requesters.
func (c Contribution) split(frontends []v1alpha1.Frontend) (own, others []v1alpha1.Frontend) {
	for _, f := range frontends {
		if c.Owns(f) {
			own = append(own, f)
		} else {
			others = append(others, f)
		}
	}
	return own, others
}

// builder has the inputs of one call of Desired.
type builder struct {
	Contribution
	addr    netip.Addr
	pool    *v1alpha1.VIPPool
	cluster Facts

	// stored has the requester's frontends in the stored VIP.
	stored []v1alpha1.Frontend
	// previous has the settings that remain if the pool was deleted. It equals stored, or is nil if the VIP never had a pool.
	previous []v1alpha1.Frontend
}

// Desired returns the spec that a VIP should have: the settings of its pool, the frontends in `c`, and the unchanged
// frontends of other Services and ConfigMaps. The name of the VIP must be an address. The exceptions are:
//   - A port that another Service or ConfigMap already uses stays with that object.
//   - A VIP whose pool was deleted keeps its settings.
//   - A VIP that a user created keeps the nodes and interfaces that the user chose.
//
// There is a warning for each port or setting that could not be applied.
func Desired(c Contribution, vip *v1alpha1.VIP, pool *v1alpha1.VIPPool, cluster Facts) (spec v1alpha1.VIPSpec, warnings []string) {
	addr, _ := ipam.AddressOf(vip)
	spec = *vip.Spec.DeepCopy()
	spec.Address = cmp.Or(spec.Address, addr.String())

	// If the VIP was unused until now, clear spec.freedAt and the namespace for which the address was held back.
	if spec.FreedAt != nil {
		spec.FreedAt = nil
		spec.Namespace = ""
	}
	if c.Owner != nil && c.Owner.Kind == v1alpha1.OwnerVIP && IsCreatedByController(vip) {
		spec.Namespace = c.ReservedForNamespace
	}
	copyPoolSettings(&spec, pool, IsCreatedByController(vip), cluster.NodeSubnets)

	stored, others := c.split(spec.Frontends)
	b := &builder{Contribution: c, addr: addr, pool: pool, cluster: cluster, stored: stored}
	if vip.Spec.Pool != "" {
		b.previous = stored
	}

	frontends, warnings, hasPortConflict := b.mergeFrontends(others)
	spec.Frontends = frontends
	warnings = append(warnings, b.chooseBalancer(&spec, hasPortConflict)...)
	viprequest.SortFrontends(spec.Frontends)
	if needsOneAnnouncer(&spec) {
		spec.MaxAnnouncers = 1
	}

	spec.Owners = c.addOwner(spec.Owners)
	return spec, warnings
}

// IsCreatedByController reports whether the controller, rather than a user, created a VIP object. The controller
// deletes only the objects that it created.
func IsCreatedByController(vip *v1alpha1.VIP) bool {
	return vip.Labels[v1alpha1.LabelManagedBy] == v1alpha1.ManagedBy
}

// addOwner adds the requester's entry to spec.owners, or replaces it.
func (c Contribution) addOwner(owners []v1alpha1.Owner) []v1alpha1.Owner {
	if c.Owner == nil {
		return owners
	}
	at := slices.IndexFunc(owners, func(o v1alpha1.Owner) bool { return ipam.RequesterOfOwner(o) == c.Requester })
	if at < 0 {
		return append(owners, *c.Owner)
	}
	owners[at] = *c.Owner
	return owners
}

func (b *builder) family() corev1.IPFamily { return viprequest.FamilyOf(b.addr) }

// requested returns the frontends that the requester asks for, without the settings of the pool.
func (b *builder) requested() []v1alpha1.Frontend { return b.FrontendsForFamily(b.family()) }

// mergeFrontends applies the pool's settings to the requester's frontends, and adds them to those of the other
// requesters. `portConflict` is true if another Service, or the PROXY protocol relay, has one of the requested ports.
func (b *builder) mergeFrontends(others []v1alpha1.Frontend) (all []v1alpha1.Frontend, warnings []string, portConflict bool) {
	all = others
	var waiting []v1alpha1.Frontend
	for _, f := range b.requested() {
		f, problem, waits := b.withPortSettings(f)
		all = slices.DeleteFunc(all, func(o v1alpha1.Frontend) bool { return overridesConfigMapFrontend(&f, &o) })

		switch at := indexOfOverlap(all, f); {
		case whyPortRangeIsUnsupported(f) != "":
			problem = whyPortRangeIsUnsupported(f)
		case describeProxyProtocolPortConflict(f, all) != "":
			portConflict = true
			problem = describeProxyProtocolPortConflict(f, all)
		case at < 0 && waits:
			waiting = append(waiting, f)
			problem = fmt.Sprintf("port %s is closed, and is %s", f.Ports(), ipam.InvalidPoolMessage(b.pool.Name))
		case at < 0:
			all = append(all, f)
		case overridesConfigMapFrontend(&all[at], &f):
			// Skip the ConfigMap's frontend, because the same Service already has its own frontend on this port.
		case f.IsRange():
			problem = fmt.Sprintf("port range %s of %s is not served, because Service %s uses port %s. Use other ports, or another address",
				f.Ports(), b.addr, serviceOf(&all[at]), all[at].Ports())
			if kept := previouslyServedPortRanges(f, b.stored, all); len(kept) > 0 && !waits {
				all = append(all, kept...)
				problem += ". Until then, the Service keeps " + kept[0].Ports()
			}
		case serviceOf(&all[at]) != serviceOf(&f):
			portConflict = true
			problem = fmt.Sprintf("port %s of %s is already used by Service %s. Use another port, or another address",
				viprequest.PortString(f), b.addr, serviceOf(&all[at]))
		}

		if problem != "" && !slices.Contains(warnings, problem) {
			warnings = append(warnings, problem)
		}
	}

	// A Service needs one frontend to keep its address, even if all its ports wait.
	if len(waiting) > 0 && b.IsServiceWithoutPorts(all) {
		waiting[0].Backends = nil
		waiting[0].HealthCheck = nil
		all = append(all, viprequest.Closed(waiting[0], b.family()))
	}
	return all, warnings, portConflict
}

// indexOfOverlap returns the index of the first frontend that uses a port of `f`, or -1.
func indexOfOverlap(frontends []v1alpha1.Frontend, f v1alpha1.Frontend) int {
	return slices.IndexFunc(frontends, func(other v1alpha1.Frontend) bool { return other.Overlaps(&f) })
}

func serviceOf(f *v1alpha1.Frontend) types.NamespacedName {
	return types.NamespacedName{Namespace: f.Service.Namespace, Name: f.Service.Name}
}

// overridesConfigMapFrontend reports whether the first frontend replaces the second. That is the case if both are for
// the same Service and port, the Service requested the first itself, and a ConfigMap added the second.
func overridesConfigMapFrontend(fromService, fromConfigMap *v1alpha1.Frontend) bool {
	if fromService.ConfigMap != "" || fromConfigMap.ConfigMap == "" {
		return false
	}
	return serviceOf(fromService) == serviceOf(fromConfigMap) && fromService.Overlaps(fromConfigMap)
}

// whyPortRangeIsUnsupported explains why a port range is incompatible with the frontend's other settings, or returns
// "".
func whyPortRangeIsUnsupported(f v1alpha1.Frontend) string {
	cause := compat.Of(&f).Incompatibility(compat.PortRange)
	if !cause.Found() {
		return ""
	}
	return fmt.Sprintf("port range %s is not served, because %s", f.Ports(), cause)
}

// previouslyServedPortRanges handles a requested port range that overlaps the ports of another Service. It returns the
// parts of that range that the Service's stored frontends already had. That way, a Service that extends its range too
// far keeps working on its old ports.
func previouslyServedPortRanges(
	wanted v1alpha1.Frontend, storedFrontends, otherFrontends []v1alpha1.Frontend,
) (kept []v1alpha1.Frontend) {
	for _, was := range storedFrontends {
		if !was.IsRange() || !was.Overlaps(&wanted) {
			continue
		}
		part := wanted
		part.Port = max(was.Port, wanted.Port)
		part.EndPort = min(was.EndPort, wanted.EndPort)
		if indexOfOverlap(otherFrontends, part) < 0 {
			kept = append(kept, part)
		}
	}
	return kept
}

// describeProxyProtocolPortConflict explains why a frontend cannot be added to the other frontends of a VIP, or returns
// "" if it can. PROXY protocol headers are added by a TCP proxy (the relay) that listens on a port of the VIP. No
// frontend may use that port while another frontend needs the PROXY protocol.
func describeProxyProtocolPortConflict(f v1alpha1.Frontend, otherFrontends []v1alpha1.Frontend) string {
	for i := range otherFrontends {
		taken := &otherFrontends[i]
		if vipinfo.ConflictsWithRelayPort(&f, taken) {
			taken = &f
		} else if !vipinfo.ConflictsWithRelayPort(taken, &f) {
			continue
		}
		return fmt.Sprintf("port %s is not served, because the PROXY protocol relay needs port %s of this address. "+
			"Use another port, or another address", viprequest.PortString(f), viprequest.PortString(*taken))
	}
	return ""
}
