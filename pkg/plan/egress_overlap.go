package plan

import (
	"net/netip"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// EgressOverlap describes a pod of a Service that gets another Service's VIP as source IP. The zero value means that there is
// no such pod.
type EgressOverlap struct {
	service  types.NamespacedName
	pod, vip netip.Addr
}

// EgressSources maps each egress pod to the VIP that it gets as source IP. As in mergeEgress, the lowest address wins.
type EgressSources map[netip.Addr]netip.Addr

// Add records the egress pods of a VIP. If one of them already belongs to another VIP, Add returns that overlap. Add the VIPs
// in ascending order of address. candidacy may be nil.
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

// AddTo appends the overlap, if there is one, to a list of forwarding problems.
func (o EgressOverlap) AddTo(problems reason.ForwardingProblems) reason.ForwardingProblems {
	if !o.pod.IsValid() {
		return problems
	}
	owner := &v1alpha1.Frontend{Service: v1alpha1.ServiceReference{Namespace: o.service.Namespace, Name: o.service.Name}}
	return problems.With(reason.NoEgress, owner, reason.EgressOfOtherVIP.For(o.pod, o.vip).Err())
}
