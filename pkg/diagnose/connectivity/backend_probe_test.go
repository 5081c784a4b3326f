package connectivity

import (
	"context"
	"net/netip"
	"slices"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

func TestBackendsOfDeadNodesAreListedWhetherIPVSHasThemOrNot(t *testing.T) {
	key := model.Frontend{Addr: netip.MustParseAddr("192.0.2.10"), Port: 80, Proto: model.TCP}
	pod := func(last byte) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, 0, last}), 8080)
	}
	vipPlan := &plan.VIPPlan{
		State: model.Serving(model.VirtualService{Frontend: key, Backends: []model.Backend{{Addr: pod(1), Weight: 1}, {Addr: pod(2)}}})[0],
		Dead: []model.DeadBackend{
			{Frontend: key, Backend: pod(2), Node: "n2"}, {Frontend: key, Backend: pod(3), Node: "n3"},
			{Frontend: model.Frontend{Addr: key.Addr, Port: 81, Proto: model.TCP}, Backend: pod(4), Node: "n3"},
		},
	}
	tries := newConnector()
	tries.check = func(context.Context, model.Target) error { return nil }
	want := []Backend{
		{Addr: pod(1), Outcome: Answered},
		{Addr: pod(2), Outcome: Answered, Excluded: true, DeadNode: "n2"},
		{Addr: pod(3), Outcome: Answered, Excluded: true, DeadNode: "n3"},
	}
	got := backendsOf(vipPlan, key, nil)
	tries.probeBackends(t.Context(), got, probeMethod{proto: model.TCP, check: model.Check{Type: model.CheckTCP}})
	if !slices.Equal(got, want) {
		t.Errorf("backends %+v, want %+v", got, want)
	}
}

func TestAnEjectedBackendIsListedUnlikeADrainingOne(t *testing.T) {
	key := model.Frontend{Addr: netip.MustParseAddr("192.0.2.10"), Port: 80, Proto: model.TCP}
	ejected, draining := netip.MustParseAddrPort("10.1.0.1:80"), netip.MustParseAddrPort("10.1.0.2:80")
	vipPlan := &plan.VIPPlan{
		State:     model.Serving(model.VirtualService{Frontend: key, Backends: []model.Backend{{Addr: ejected}, {Addr: draining}}})[0],
		Unhealthy: []plan.UnhealthyBackend{{PortBackend: model.PortBackend{Frontend: key, Backend: ejected}, Ejected: true}},
	}
	if got, want := backendsOf(vipPlan, key, nil), []Backend{{Addr: ejected, Excluded: true}}; !slices.Equal(got, want) {
		t.Errorf("backends %+v, want %+v", got, want)
	}
}

func TestABackendThatSeesTheVIPMustAnswerTheVIP(t *testing.T) {
	vip := netip.MustParseAddr("192.0.2.10")
	lost, seesNode := netip.MustParseAddrPort("10.1.0.1:80"), netip.MustParseAddrPort("10.1.0.2:80")
	sound := netip.MustParseAddrPort("10.1.0.3:80")
	tries := newConnector()
	tries.check = func(_ context.Context, target model.Target) error {
		if target.Source == vip && target.Addr != sound {
			return syscall.EHOSTUNREACH
		}
		return nil
	}
	got := []Backend{{Addr: lost}, {Addr: seesNode}, {Addr: sound}}
	tries.probeBackends(t.Context(), got, probeMethod{
		proto: model.TCP, check: model.Check{Type: model.CheckTCP},
		policy: model.OutlierPolicy{Source: vip, BackendsSeeingNodeIP: map[netip.Addr]bool{seesNode.Addr(): true}},
	})
	if got[0].Outcome != Unreached || !got[0].OnlyAnswersNode || got[1].Outcome != Answered || got[2].Outcome != Answered {
		t.Errorf("backends %+v, want only the first to fail, from the VIP", got)
	}
}
