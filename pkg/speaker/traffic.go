package speaker

import (
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/source"
	"github.com/fairlead/fairlead/pkg/traffic"
)

// Ports lists the ports of the last plan. Any goroutine may call it, and no reconcile waits for it.
func (s *Speaker) Ports() (ports []traffic.Port) {
	parts, held := s.parts.Load(), s.announceable.Load()
	if parts == nil {
		return nil
	}
	var states model.VIPs
	for _, part := range *parts {
		if part.State != nil {
			states = append(states, part.State)
		}
	}
	slices.SortFunc(states, (*model.VIP).Compare)
	states.SeparateMarks()
	for _, state := range states {
		if vip := s.cluster.VIP(source.VIPName(state.Addr)); vip != nil {
			ports = append(ports, portsOf(vip, state, held != nil && held.addrs[state.Addr])...)
		}
	}
	return ports
}

// portsOf joins the frontends of a VIP with their IPVS services.
func portsOf(vip *v1alpha1.VIP, state *model.VIP, held bool) (ports []traffic.Port) {
	for _, frontend := range vip.Spec.Frontends {
		key := model.Frontend{Addr: state.Addr, Port: uint16(frontend.Port), Proto: model.Protocol(frontend.Protocol)}
		first, found := slices.BinarySearchFunc(state.Servers, key, model.Server.Compare)
		if !found {
			continue
		}
		end := first + 1
		for end < len(state.Servers) && state.Servers[end].ByAddress() == key {
			end++
		}
		ports = append(ports, traffic.Port{
			Service: types.NamespacedName{Namespace: frontend.Service.Namespace, Name: frontend.Service.Name},
			Servers: state.Servers[first:end], Held: held,
			OneWay: slices.ContainsFunc(state.Servers[first].Backends,
				func(b model.Backend) bool { return b.Forwarding != model.Masquerade }),
		})
	}
	return ports
}
