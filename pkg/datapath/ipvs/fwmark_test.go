package ipvs

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
)

// TestKernelVirtualServicesWithMarksGetTheirFrontendsBack matters after a restart of a speaker: deleting and
// adding a virtual service would end its connections.
func TestKernelVirtualServicesWithMarksGetTheirFrontendsBack(t *testing.T) {
	k := real(t)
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
			t.Errorf("%s: got %v, found %v, error %v", frontend(vs.Frontend), got, found, err)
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
