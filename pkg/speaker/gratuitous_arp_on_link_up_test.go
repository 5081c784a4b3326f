package speaker

import (
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestVIPsAreAnnouncedAgainAfterAMACAddressChange(t *testing.T) {
	bound := []model.Binding{{Addr: vip4, Interface: "eth0"}, {Addr: vip6, Interface: "eth1"}}
	eth0, eth1 := model.Interface{
		Name: "eth0",
		MAC:  "02:00:00:00:00:01",
	}, model.Interface{
		Name: "eth1",
		MAC:  "02:00:00:00:00:02",
	}
	changed := model.Interface{Name: "eth0", MAC: "02:00:00:00:00:03"}
	for name, test := range map[string]struct {
		before, now []model.Interface
		want        []model.Binding
	}{
		"interfaces unchanged": {[]model.Interface{eth0, eth1}, []model.Interface{eth0, eth1}, nil},
		"MAC address changed":  {[]model.Interface{eth0, eth1}, []model.Interface{changed, eth1}, bound[:1]},
		"interface down":       {[]model.Interface{eth0, eth1}, []model.Interface{eth1}, nil},
		"interface up again":   {[]model.Interface{eth0}, []model.Interface{eth0, eth1}, bound[1:]},
	} {
		t.Run(name, func(t *testing.T) {
			announcer := layer2.NewFake(layer2.Config{})
			announcer.Set(bound)
			s := &Speaker{
				config:       Config{Kernel: datapath.Kernel{Announcer: announcer}},
				localNetwork: localNetworkCache{interfacesWithCarrier: test.before},
			}
			s.vipStates.beginUpdate([]*v1alpha1.VIP{routedVIP(vip4), routedVIP(vip6)})
			s.vipStates.currentRows[0].boundInterface, s.vipStates.currentRows[1].boundInterface = "eth0", "eth1"
			s.reannounceVIPsOnLinkUp(test.now)
			if got := announcer.Repeated(); !slices.Equal(got, test.want) {
				t.Errorf("announced again are %v, want %v", got, test.want)
			}
		})
	}
}
