package plan

import (
	"fmt"
	"net/netip"
	"slices"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// unjudged is the effect of a policyProblem on a port.
const unjudged = "NetworkPolicies may not apply to %s, nor to other ports of the same pods"

// ownPods returns the backends that are pods of this node: see model.Shared.Pods. The host of an isolated
// datapath forwards all packets anyway.
func (s *Snapshot) ownPods(
	frontend *v1alpha1.Frontend, members []member, backends []model.Backend,
) (pods []netip.Addr) {
	if s.Isolated || !onPods(frontend) {
		return nil
	}
	byHand := func(slice *discoveryv1.EndpointSlice) bool { return !isTrusted(slice) }
	masqueraded := func(b model.Backend) bool { return b.Forwarding == model.Masquerade }
	if slices.ContainsFunc(backends, masqueraded) && slices.ContainsFunc(s.Slices(serviceOf(frontend)), byHand) {
		pods = append(pods, unspecified(backends[0].Addr.Addr().Is4()))
	}
	for _, m := range members {
		if m.node != s.Node || m.node == "" {
			continue
		}
		i, found := slices.BinarySearchFunc(backends, model.Backend{Addr: m.addr}, model.Backend.Compare)
		if found && backends[i].Forwarding == model.Masquerade {
			pods = append(pods, m.addr.Addr())
		}
	}
	return pods
}

// policyProblem returns why NetworkPolicies may not apply to some pods of a frontend. It matters on the
// nodes whose IPVS sends to their own pods: the holder, and all nodes with Transparent or BGP.
func (f *frontendPlan) policyProblem(s *Snapshot, members []member) error {
	const effect = "node %s sends to its pods past the forward hook, where plugins such as Calico enforce them: %s"
	if len(f.pods) > 0 && s.PolicyBypass != "" {
		return fmt.Errorf(effect, s.Node, s.PolicyBypass)
	}
	if f.transparent == nil && !f.routed {
		return nil
	}
	for _, machine := range s.directory.bypassing {
		if slices.ContainsFunc(members, func(m member) bool { return m.node == machine.Name }) {
			return fmt.Errorf(effect, machine.Name, machine.PolicyBypass)
		}
	}
	return nil
}
