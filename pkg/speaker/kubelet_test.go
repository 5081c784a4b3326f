package speaker

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestVIPThatKubeletWouldReportAsNodeAddressIsFound(t *testing.T) {
	for name, c := range map[string]struct {
		resolved string
		want     netip.Addr
	}{
		"the newest IPv6 address": {vip6.String(), vip6},
		"the node's own address":  {"fd87::1", netip.Addr{}},
		"no default route":        {"", netip.Addr{}},
	} {
		got := mistakenVIP(both, func(net.IP) (net.IP, error) {
			if c.resolved == "" {
				return nil, errors.New("no default route")
			}
			return net.ParseIP(c.resolved), nil
		})
		if got != c.want {
			t.Errorf("%s: found %v, want %v", name, got, c.want)
		}
	}
}

func TestCalicoWouldTakeAVIPOnAnInterfaceWithoutANetwork(t *testing.T) {
	lan := model.Interface{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
	alone := model.Binding{Addr: netip.MustParseAddr("192.0.2.1"), Interface: "vlan7"}
	bound := []model.Binding{{Addr: netip.MustParseAddr("10.0.0.9"), Interface: "eth0"}, alone}
	for pod, want := range map[string]model.Binding{"cali1234": alone, "veth1234": {}} {
		if got := aloneBesideCalico(bound, []model.Interface{lan, {Name: pod}, {Name: "vlan7"}}); got != want {
			t.Errorf("beside %s: %v, want %v", pod, got, want)
		}
	}
}
