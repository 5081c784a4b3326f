package datapath

import (
	"net/netip"
	"slices"
	"testing"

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
