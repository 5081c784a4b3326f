package plan

import (
	"net/netip"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// EgressOverlap says that a pod of a Service has another VIP as source IP. The zero value means that no pod has.
type EgressOverlap struct {
	service  types.NamespacedName
	pod, vip netip.Addr
}

// EgressSources has the VIP that each pod with egress gets as source IP: the lowest, as in mergeEgress.
type EgressSources map[netip.Addr]netip.Addr

// Add records the pods of a VIP, and returns one that a lower VIP has. Add the VIPs in the order of their addresses.
// The candidacy may be nil.
func (e EgressSources) Add(vip netip.Addr, candidacy *Candidacy) (overlap EgressOverlap) {
	if candidacy == nil {
		return overlap
	}
	for _, pod := range candidacy.egressPods {
		switch source, known := e[pod.addr]; {
		case pod.terminating, pod.hostNetwork:
		case !known:
			e[pod.addr] = vip
		case source != vip:
			overlap = EgressOverlap{service: pod.service, pod: pod.addr, vip: source}
		}
	}
	return overlap
}

// AddTo returns forwarding problems with one about the overlap, if there is any.
func (o EgressOverlap) AddTo(problems reason.ForwardingProblems) reason.ForwardingProblems {
	if !o.pod.IsValid() {
		return problems
	}
	owner := &v1alpha1.Frontend{Service: v1alpha1.ServiceReference{Namespace: o.service.Namespace, Name: o.service.Name}}
	return problems.With(reason.NoEgress, owner, reason.EgressOfOtherVIP.For(o.pod, o.vip).Err())
}
