package datapath

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

var (
	vip4    = netip.MustParseAddr("10.87.2.10")
	vip6    = netip.MustParseAddr("fd87::2:10")
	foreign = netip.MustParseAddr("10.87.9.9")
)

type fakes struct {
	sysctls    *sysctl.Fake
	table      *nftables.Fake
	ipvs       *ipvs.Fake
	addresses  *netif.Fake
	announcer  *layer2.Fake
	permitLeft time.Duration
	// lastHolder has the addresses of the previous holder of all VIPs.
	lastHolder []netip.Addr
}

func newFakes(table *nftables.Fake, services ...model.VirtualService) *fakes {
	eth0 := netif.Interface{
		Name:     "eth0",
		Up:       true,
		Prefixes: []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16")},
	}
	return &fakes{
		sysctls: sysctl.NewFake(), table: table, ipvs: ipvs.NewFake(services...),
		addresses: netif.NewFake(eth0),
		announcer: layer2.NewFake(
			layer2.Config{Allowed: func(netip.Addr) bool { return true }},
		), permitLeft: 3 * time.Second,
	}
}

func (f *fakes) datapath() *Datapath {
	return New(Kernel{
		Sysctls: f.sysctls, Table: f.table, IPVS: f.ipvs, Addresses: f.addresses,
		Announcer: f.announcer,
	}, func() time.Duration { return f.permitLeft }, func(netip.Addr) []netip.Addr { return f.lastHolder })
}

func (f *fakes) bound(t *testing.T) []model.Binding {
	t.Helper()
	bound, err := f.addresses.Bound()
	if err != nil {
		t.Fatal(err)
	}
	return bound
}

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

// standby returns the state of a node that is a candidate for both VIPs. holder returns the state
// of the same node as holder of both VIPs.
func standby() model.NodeState {
	return model.NodeState{VIPs: model.Serving(
		virtualService(vip4, 80, "10.244.1.2:8080", "10.244.2.2:8080"), virtualService(vip6, 80, "[fd00:244:1::2]:8080"),
	)}
}

func holder() model.NodeState {
	state := standby()
	state.Bindings = []model.Binding{
		{Addr: vip4, Interface: "eth0"},
		{Addr: vip6, Interface: "eth0"},
	}
	return state
}

// with returns a state with further or replaced virtual services.
func with(state model.NodeState, services ...model.VirtualService) model.NodeState {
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
