package datapath

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
)

func TestAnEmptiedFamilyIsNoticedBetweenTwoLists(t *testing.T) {
	for name, vip := range map[string]netip.Addr{"IPv4": vip4, "IPv6": vip6} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, state := NewFakeKernel(nftables.NewFake()), holderState()
				d := f.NewDatapath()
				apply(t, d, state)
				d.nextIPVSListAt = time.Now().Add(time.Hour) // skip the full list, as Check does with a large IPVS table
				if got := d.Check(); got != "" {
					t.Fatalf("Check says %q before the damage", got)
				}
				for _, service := range state.VIPs.Find(vip).VirtualServices {
					f.change(t, ipvs.Change{Op: ipvs.DeleteService, Frontend: service.Frontend})
				}
				if got := d.Check(); got != LayerIPVS {
					t.Errorf("Check says %q, want %q", got, LayerIPVS)
				}
			})
		})
	}
}
