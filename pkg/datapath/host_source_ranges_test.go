package datapath_test

import (
	"context"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// restrictedTo returns a copy of the VIPs whose frontends allow only some subnets.
func restrictedTo(all model.VIPs, cidrs ...string) (restricted model.VIPs) {
	for _, vip := range all {
		vip := *vip
		for _, service := range vip.VirtualServices {
			networks := model.NetworksOf(model.Map(cidrs, netip.MustParsePrefix), vip.Addr.Is4())
			vip.SourceRanges = append(vip.SourceRanges, model.SourceRanges{Frontend: service.Frontend, Networks: networks})
		}
		restricted = append(restricted, &vip)
	}
	return restricted
}

// A standby masquerades what it forwards, as a VPN gateway does. Clients reach it from the LAN, and from a second network.
func TestKernelAStandbyEnforcesSourceRanges(t *testing.T) {
	netnstest.Require(t)
	for name, prepare := range map[string]func(*testing.T, *netnstest.Space) func(model.VIPs){
		"host": func(t *testing.T, space *netnstest.Space) func(model.VIPs) {
			standby := newNode(t, space)
			return func(vips model.VIPs) { standby.apply(model.NodeState{VIPs: vips}) }
		},
		"isolated": func(_ *testing.T, space *netnstest.Space) func(model.VIPs) {
			return func(vips model.VIPs) {
				space.Do(func() error {
					table, err := nftables.NewOutside()
					if err == nil {
						_, err = table.Sync(context.Background(), vips)
					}
					return err
				})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := buildHost(t)
			standby := n.backends[0]
			remote := standby.Behind("vpn0", []string{"10.7.0.1", "fd07::1"}, "10.7.0.2/24", "fd07::2/64")
			run(t, standby, "", "sh", "-ec", "cd /proc/sys/net; echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding")
			run(t, standby, `table inet site { chain c { type nat hook postrouting priority 110; oifname "eth0" masquerade; }; }`, "nft", "-f", "-")
			run(t, n.client, "", "sh", "-ec", "ip route add 10.0.0.100 via 10.0.0.21; ip route add fd00::100 via fd00::21")
			apply, open := prepare(t, standby), model.Serving(n.services...)

			// The holder allows everybody, so only the standby can block a client.
			apply(restrictedTo(open, "10.0.0.21/32", "fd00::21/128"))
			for _, vip := range vips {
				for _, client := range []*netnstest.Space{n.client, remote} {
					if _, _, err := client.AskBriefly("tcp", "", vip, 80); err == nil {
						t.Errorf("VIP %s answers a client outside its source ranges", vip)
					}
				}
			}
			apply(restrictedTo(open, "10.0.0.0/8", "fd00::/8"))
			for _, vip := range vips {
				for _, client := range []*netnstest.Space{n.client, remote} {
					if _, _, err := client.Ask("tcp", "", vip, 80); err != nil {
						t.Errorf("VIP %s does not answer an allowed client: %v", vip, err)
					}
				}
			}
		})
	}
}
