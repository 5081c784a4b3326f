package netif

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelASpeakerAndAHostShareTheTunnelDevices(t *testing.T) {
	k := realKernel(t)
	configure := func(program string, backends ...model.DSRBackend) {
		k.RoutedName = program
		_, err := configureDSRBackend(k, backends)
		check(t, err)
		if len(backends) == 0 {
			_, err = k.ReleaseTunnels()
			check(t, err)
		}
	}
	was := ip(t, "-br -4 address") + ip(t, "link show tunl0")
	for _, programs := range [][2]string{{DefaultRouted, StandaloneRouted}, {StandaloneRouted, DefaultRouted}} {
		configure(programs[0], dsrBackend("10.9.9.8", "10.0.0.1"))
		configure(programs[1], dsrBackend("10.9.9.9", "10.0.0.1"))
		for _, k.RoutedName = range programs {
			if slices.Contains(k.OwnTunnels(), "tunl0") {
				t.Errorf("%s would drop the packets of the other program", k.RoutedName)
			}
			if guards := slices.Contains(k.SharedTunnels(), "tunl0"); guards != (k.RoutedName == DefaultRouted) {
				t.Errorf("%s guards the shared device: %v", k.RoutedName, guards)
			}
		}
		configure(programs[0])
		if now := ip(t, "-br -4 address show up"); !strings.Contains(now, "tunl0") || !strings.Contains(now, "10.9.9.9") {
			t.Errorf("%s has removed what the other program needs:\n%s", programs[0], now)
		}
		configure(programs[1])
		if now := ip(t, "-br -4 address") + ip(t, "link show tunl0"); strings.Count(now, "UP") != strings.Count(was, "UP") {
			t.Errorf("before:\n%safter:\n%s", was, now)
		}
	}
}

func TestKernelAVIPWithAPrefixLengthBringsItsRoute(t *testing.T) {
	k := realKernel(t)
	for _, command := range []string{
		"link add vlan9 up type dummy", "address add 10.8.0.1/24 dev vlan9", "address add 10.9.0.9/32 dev vlan9",
		"link set lo up", "address add fd09::9/128 dev lo nodad",
	} {
		ip(t, command)
	}
	networks := map[model.Binding]netip.Prefix{}
	for _, text := range []string{"10.8.0.9/24", "10.9.0.9/24", "fd09::9/64"} {
		vip := netip.MustParsePrefix(text)
		networks[model.Binding{Addr: vip.Addr(), Interface: "vlan9"}] = vip.Masked()
	}
	for _, want := range []int{2, 0} {
		if changed, err := k.SyncVIPNetworks(networks); changed != want || err != nil {
			t.Errorf("%d changes, want %d; error %v", changed, want, err)
		}
	}
	if routes := ip(t, "route get 10.9.0.1") + ip(t, "route get fd09::1"); strings.Count(routes, "dev vlan9") != 2 {
		t.Errorf("the neighbours are reached by:\n%s", routes)
	}
	if changed, err := k.SyncVIPNetworks(nil); changed != 2 || err != nil {
		t.Errorf("%d routes were removed, error %v", changed, err)
	}
}
