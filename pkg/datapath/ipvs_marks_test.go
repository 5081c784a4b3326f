package datapath

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyMarksThatFairleadHasUsedAreItsOwn(t *testing.T) {
	used, foreign := serviceProxyPort.Outside().Mark, serviceProxyPort.Outside().Mark+2
	marked := func(mark model.Mark) model.VirtualService {
		return model.VirtualService{Frontend: model.Frontend{Addr: netip.IPv4Unspecified(), Mark: mark}}
	}
	own := newMarkSet()
	own.addFromServices([]model.VirtualService{marked(used), {Frontend: serviceProxyPort}})
	got := own.filterOwnServices([]model.VirtualService{marked(used), marked(foreign), marked(1)})
	if !slices.EqualFunc(got, []model.VirtualService{marked(used)}, model.VirtualService.Equal) {
		t.Errorf("these virtual services count as Fairlead's: %v, want only the mark %#x", got, used)
	}
}

// IPVS gives a packet whose mark has no service to the service with the VIP's address, which hides the client's IP.
func TestARepairRestoresServicesWithMarksFirst(t *testing.T) {
	byAddress := virtualService(vip4, 80, "10.244.2.2:8080")
	outside, decap := byAddress, byAddress
	outside.Frontend, decap.Frontend = byAddress.Outside(), byAddress.Decap()
	want := model.NodeState{VIPs: model.Serving(byAddress, outside, decap)}
	f := NewFakeKernel(nftables.NewFake())
	d := f.NewDatapath()
	apply(t, d, want)
	for _, service := range want.VIPs.VirtualServices() {
		f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: service.Frontend})
	}
	f.IPVS.Writes()
	d.Invalidate(LayerIPVS)
	apply(t, d, want)
	got := slices.Compact(model.Map(f.IPVS.Writes(), func(c ipvs.Change) model.Frontend { return c.Frontend }))
	if order := []model.Frontend{outside.Frontend, decap.Frontend, byAddress.Frontend}; !slices.Equal(got, order) {
		t.Errorf("the services were restored in the order %+v, want %+v", got, order)
	}
}
