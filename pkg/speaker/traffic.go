package speaker

import (
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Ports lists the ports of all VIPs with their IPVS services, as of the last reconcile. Any goroutine may call it, and
// it never blocks a reconcile.
func (s *Speaker) Ports() (ports []traffic.Port) {
	rows := slices.DeleteFunc(slices.Clone(s.vipStates.lastCommittedRows()), func(r *vipStateRow) bool { return r.planOrEmpty().State == nil })
	slices.SortFunc(rows, func(a, b *vipStateRow) int { return a.addr.Compare(b.addr) })
	states := make(model.VIPs, len(rows))
	for i, r := range rows {
		states[i] = r.vipPlan.State
	}
	states.SeparateMarks(s.drains.Planned())
	for i, r := range rows {
		down := s.health.FailingOwnPods(r.vipPlan)
		for _, port := range ipvsPortsOfVIP(r.vip, r.vipPlan, states[i], r.boundInterface != "" && !r.mayBeLeavingThisNode) {
			port.Routed = r.kernelAcceptsBGPTraffic
			port.Down, port.Dead = down, r.vipPlan.Dead
			ports = append(ports, port)
		}
	}
	return ports
}

// ipvsPortsOfVIP returns the ports of a VIP, each with its IPVS virtual services. It leaves out the ports that
// have none.
func ipvsPortsOfVIP(vip *v1alpha1.VIP, vipPlan *plan.VIPPlan, state *model.VIP, announcedByThisNode bool) (ports []traffic.Port) {
	for _, frontend := range vip.Spec.Frontends {
		key := frontendKey(state.Addr, &frontend)
		first, found := slices.BinarySearchFunc(state.VirtualServices, key, model.VirtualService.Compare)
		if !found {
			continue
		}
		end := first + 1
		for end < len(state.VirtualServices) && state.VirtualServices[end].ByAddress() == key {
			end++
		}
		ports = append(ports, traffic.Port{
			Service:         types.NamespacedName{Namespace: frontend.Service.Namespace, Name: frontend.Service.Name},
			VirtualServices: state.VirtualServices[first:end], Held: announcedByThisNode, Outliers: vipPlan.OutlierPolicy(&frontend),
			DSR: slices.ContainsFunc(state.VirtualServices[first].Backends,
				func(b model.Backend) bool { return b.Forwarding != model.Masquerade }),
		})
	}
	return ports
}
