package convert

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// annotationInterface is the annotation with which a Service overrides kube-vip's interface.
const annotationInterface = "kube-vip.io/serviceInterface"

// ServiceAddress is an address that a Service has or requests.
type ServiceAddress struct {
	// Service is NAMESPACE/NAME.
	Service     string
	Annotations map[string]string
	Addr        netip.Addr
}

// InterfaceChooser returns the interface on which each node would announce an address, given spec.interfaces of its pool.
// The name is "" for a node without such an interface. The list is empty if no node has reported its interfaces.
type InterfaceChooser func(addr netip.Addr, allowed []string) []string

// interfaceRequest is an address whose Service specifies an interface.
type interfaceRequest struct {
	ServiceAddress
	name string
	// pool is an index in Result.Pools.
	pool int
}

// interfaces returns the value of spec.interfaces that has the same meaning as the annotation.
func (q interfaceRequest) interfaces() []string {
	if q.name == kubeVIPAuto {
		return nil
	}
	return []string{q.name}
}

// isMetBy reports whether all nodes would choose the requested interface from the allowed ones.
func (q interfaceRequest) isMetBy(allowed []string, choose InterfaceChooser) bool {
	if slices.Equal(allowed, q.interfaces()) {
		return true
	}
	wanted := choose(q.Addr, q.interfaces())
	if len(wanted) == 0 {
		return false
	}

	// With auto, kube-vip uses its default interface for an address outside all subnets.
	if q.name == kubeVIPAuto && strings.Join(wanted, "") == "" {
		return true
	}
	return slices.Equal(wanted, choose(q.Addr, allowed))
}

// KeepServiceInterfaces changes kube-vip's pools so that each address stays on the interface that its Service specifies,
// and returns a note for each change. If the nodes have the address's subnet on that interface, the interface is added
// to the pool, so that later Services can use it too. Otherwise the address moves to a pool that has only this interface.
func (r *Result) KeepServiceInterfaces(used []ServiceAddress, choose InterfaceChooser) []string {
	requests, notes := r.interfaceRequests(used)
	for _, q := range requests {
		pool := &r.Pools[q.pool]
		current := pool.Spec.Interfaces
		if len(current) == 0 || len(current) == maxInterfaces || q.isMetBy(current, choose) {
			continue
		}
		if extended := slices.Concat(current, q.interfaces()); q.isMetBy(extended, choose) {
			pool.Spec.Interfaces = extended
			notes = append(notes, fmt.Sprintf("VIPPool/%s: %s was added to spec.interfaces, because Service %s specifies it in the annotation %s",
				pool.Name, q.name, q.Service, annotationInterface))
		}
	}

	// Check all requests again, because an added interface may also attract the addresses of other Services.
	requests = slices.DeleteFunc(requests, func(q interfaceRequest) bool { return q.isMetBy(r.Pools[q.pool].Spec.Interfaces, choose) })
	for len(requests) > 0 {
		first := requests[0]
		isAlike := func(q interfaceRequest) bool { return q.pool == first.pool && q.name == first.name }
		var addrs []netip.Addr
		for _, q := range requests {
			if isAlike(q) {
				addrs = append(addrs, q.Addr)
			}
		}
		notes = append(notes, r.moveToInterface(first, addrs))
		requests = slices.DeleteFunc(requests, isAlike)
	}
	return notes
}

// interfaceRequests returns one request for each address in a Layer 2 pool of kube-vip whose Service specifies an
// interface. The notes are about annotations that cannot be converted.
func (r *Result) interfaceRequests(used []ServiceAddress) (requests []interfaceRequest, notes []string) {
	byAddr := map[netip.Addr]interfaceRequest{}
	for _, address := range used {
		q := interfaceRequest{ServiceAddress: address, name: strings.TrimSpace(address.Annotations[annotationInterface])}
		if q.name == "" {
			continue
		}
		q.pool = slices.IndexFunc(r.Pools, func(pool v1alpha1.VIPPool) bool {
			onLAN := len(pool.Spec.Announce) == 0 || slices.Contains(pool.Spec.Announce, v1alpha1.AnnounceLAN)
			return onLAN && slices.Contains(r.kubeVIPPools, pool.Name) && addressesOf(&pool).Contains(q.Addr)
		})

		note := Note{Object: "Service/" + q.Service, Field: annotationInterface, Value: q.name}
		switch first, isShared := byAddr[q.Addr]; {
		case q.pool < 0, first.name == q.name:
		case !isInterfaceName(q.name):
			note.Problem, note.Remedy = "is not a valid interface name", "correct the annotation, and convert again"
			notes = append(notes, note.String())
		case isShared:
			note.Problem = fmt.Sprintf("is not converted, because Service %s shares %s and specifies %q", first.Service, q.Addr, first.name)
			note.Remedy = "an address has only one interface, so use another address for one of the Services"
			notes = append(notes, note.String())
		default:
			byAddr[q.Addr] = q
			requests = append(requests, q)
		}
	}
	return requests, unique(notes)
}

// moveToInterface gives addresses of the request's pool a pool with only the requested interface, and returns a note.
func (r *Result) moveToInterface(q interfaceRequest, addrs []netip.Addr) string {
	pool := &r.Pools[q.pool]
	cause := fmt.Sprintf("because Service %s specifies the interface %s in the annotation %s", q.Service, q.name, annotationInterface)
	moved := iprange.NewSet(model.Map(addrs, func(addr netip.Addr) iprange.Range { return iprange.Range{First: addr, Last: addr} })...)
	if len(addressesOf(pool).Without(moved).Ranges()) == 0 {
		pool.Spec.Interfaces = q.interfaces()
		return fmt.Sprintf("VIPPool/%s: spec.interfaces was changed, %s", pool.Name, cause)
	}

	ranges := model.Map(moved.Ranges(), func(r iprange.Range) v1alpha1.AddressRange { return v1alpha1.AddressRange(r.String()) })
	own := r.splitPool(q.pool, objectName(q.name), ranges)
	own.Spec.Interfaces = q.interfaces()
	return fmt.Sprintf("VIPPool/%s was added, %s", own.Name, cause)
}

func addressesOf(pool *v1alpha1.VIPPool) iprange.Set {
	all, _ := iprange.Parse(pool.Spec.Addresses) // a converted pool has only valid entries
	excluded, _ := iprange.Parse(pool.Spec.Exclude)
	return all.Without(excluded)
}
