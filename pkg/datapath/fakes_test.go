package datapath

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

var (
	vip4    = netip.MustParseAddr("10.87.2.10")
	vip6    = netip.MustParseAddr("fd87::2:10")
	foreign = netip.MustParseAddr("10.87.9.9")
)

func virtualService(addr netip.Addr, port uint16, backends ...string) model.VirtualService {
	s := model.VirtualService{
		Frontend:   model.Frontend{Addr: addr, Port: port, Proto: model.TCP},
		Scheduling: model.Scheduling{Scheduler: model.MaglevByPort},
	}
	for _, text := range backends {
		s.Backends = append(
			s.Backends,
			model.Backend{Addr: netip.MustParseAddrPort(text), Weight: 1},
		)
	}
	return s
}

// standbyState returns the state of a node that is a candidate for both VIPs. holderState returns the state
// of the same node as holder of both VIPs.
func standbyState() model.NodeState {
	return model.NodeState{VIPs: model.Serving(
		virtualService(vip4, 80, "10.244.1.2:8080", "10.244.2.2:8080"), virtualService(vip6, 80, "[fd00:244:1::2]:8080"),
	)}
}

func holderState() model.NodeState {
	state := standbyState()
	state.Bindings = []model.Binding{
		{Addr: vip4, Interface: "eth0"},
		{Addr: vip6, Interface: "eth0"},
	}
	return state
}

// withServices returns a state with further or replaced virtual services.
func withServices(state model.NodeState, services ...model.VirtualService) model.NodeState {
	for _, service := range services {
		vip := state.VIPs.Find(service.Addr)
		others := slices.DeleteFunc(slices.Clone(vip.VirtualServices), func(s model.VirtualService) bool { return s.Frontend == service.Frontend })
		state.VIPs = state.VIPs.With(vip.WithVirtualServices(model.Sorted(append(others, service), model.CompareVirtualServices)))
	}
	return state
}

func apply(t *testing.T, d *Datapath, want model.NodeState) Outcome {
	t.Helper()
	outcome, err := d.Apply(context.Background(), want, true)
	if err != nil {
		t.Fatal(err)
	}
	return outcome
}
