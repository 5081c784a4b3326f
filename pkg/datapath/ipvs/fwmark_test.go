package ipvs

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
)

// After a restart, a speaker must recognize its existing fwmark services, because deleting and adding them again would
// end their connections.
func TestKernelVirtualServicesWithMarksGetTheirFrontendsBack(t *testing.T) {
	k := realKernel(t)
	pods := func(texts ...string) (out []model.Backend) {
		for _, text := range texts {
			out = append(out, model.Backend{Addr: netip.MustParseAddrPort(text), Weight: 1})
		}
		return out
	}
	var want []model.VirtualService
	for _, vs := range []model.VirtualService{
		{Frontend: tcp("10.0.0.100:80"), Backends: pods("10.244.1.2:8080", "10.244.2.2:8080")},
		{Frontend: tcp("[fd00::100]:80"), Backends: pods("[fd00:1::2]:8080", "[fd00:2::2]:8080")},
	} {
		vs.Scheduler = model.MaglevByPort
		outside, decap := vs, vs
		outside.Frontend, decap.Frontend = vs.Outside(), vs.Decap()
		outside.Backends = slices.Clone(vs.Backends)
		outside.Backends[1].Forwarding = model.Tunnel
		decap.Backends = vs.Backends[:1]
		want = append(want, vs, outside, decap)
	}
	if applied := apply(t, k, want...); applied != 16 {
		t.Errorf("%d changes, want 16", applied)
	}
	have, err := k.VirtualServices()
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, Named(have, want), compareAddrs); diff != "" {
		t.Errorf("servers (-want +got):\n%s", diff)
	}
	for _, vs := range want {
		if got, found, err := k.VirtualService(vs.Frontend); err != nil || !found || !got.Equal(vs) {
			t.Errorf("%s: got %v, found %v, error %v", describeFrontend(vs.Frontend), got, found, err)
		}
	}
	// Without their frontends, the virtual services still belong to Fairlead.
	obsolete := func(addr netip.Addr) bool { return addr.IsUnspecified() }
	if _, err := k.Apply(Diff(nil, have, obsolete)); err != nil {
		t.Error(err)
	}
	have, err = k.VirtualServices()
	if err != nil || len(have) != 2 {
		t.Errorf("left are %v, error %v, want the servers without marks", have, err)
	}
}

func TestKernelPortRangeTakesATunnelOfTheOtherFamily(t *testing.T) {
	k := realKernel(t)
	for vip, server := range map[string]string{"10.0.0.100:9000": "[fd00::21]:0", "[fd00::100]:9000": "10.0.0.21:0"} {
		light := model.Backend{Addr: netip.MustParseAddrPort(server), Weight: 1, Forwarding: model.Tunnel}
		heavy := light
		heavy.Weight = 2
		var have []model.VirtualService
		for _, backends := range [][]model.Backend{{light}, {heavy}, nil} {
			want := model.VirtualService{Frontend: tcp(vip).Range(), Scheduling: model.Scheduling{Scheduler: model.MaglevByPort}, Backends: backends}
			changes := Diff([]model.VirtualService{want}, have, netip.Addr.IsValid)
			if _, err := k.Apply(changes); err != nil {
				t.Fatal(err)
			}
			got, _, err := k.VirtualService(want.Frontend)
			if err != nil || !got.Equal(want) {
				t.Fatalf("got %v and error %v, want %v", got, err, want)
			}
			have = []model.VirtualService{got}
		}
	}
}
