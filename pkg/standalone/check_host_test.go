package standalone

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

var firstHost = []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}

func TestAVIPOnLoIsALeftoverOnlyWhereTheHostMayHoldIt(t *testing.T) {
	onLo := map[string][]netip.Prefix{"lo": {netip.MustParsePrefix("192.0.2.9/32"), netip.MustParsePrefix("2001:db8::9/128")}}
	for vip, want := range map[string]string{
		`address: 192.0.2.9`:                     "ip address del 192.0.2.9/32 dev lo",
		`address: "2001:db8::9"`:                 "ip address del 2001:db8::9/128 dev lo",
		`address: 192.0.2.8`:                     "",
		`address: 192.0.2.9, hosts: [192.0.2.2]`: "",
	} {
		found := sysctl.Missing(fileWithVIP(t, vip).findLeftoverVIPs(firstHost, onLo))
		if (len(found) == 0) != (want == "") || !strings.Contains(sysctl.Render(found), want) {
			t.Errorf("%s: found %v, want %q", vip, found, want)
		}
	}
}

func TestOnlyAConfirmedNodePortOfThisHostFailsTheCheck(t *testing.T) {
	for name, test := range map[string]struct {
		backends string
		port     portState
		want     sysctl.State
	}{
		"a NodePort":                    {"kind: Nodes, port: 30080", portTranslated, sysctl.NeedsYou},
		"a host port, by address":       {`addresses: ["NET1"]`, portTranslated, sysctl.NeedsYou},
		"a NodePort before the cluster": {"kind: Nodes, port: 30080", portSilent, sysctl.Note},
		"a server at such a port":       {"kind: Nodes, port: 30080", portListens, ""},
		"a server that has not started": {"kind: Nodes", portSilent, ""},
		"the NodePort of a worker":      {`addresses: ["NET7"], port: 30080`, portTranslated, ""},
	} {
		for _, network := range []string{"192.0.2.", "2001:db8::"} {
			vip, backends := network+"9", strings.ReplaceAll(test.backends, "NET", network)
			file := fileWithVIP(t, fmt.Sprintf("address: %q, frontends: [{port: 80, backends: {%s}}]", vip, backends))
			var got sysctl.State
			probe := func(context.Context, corev1.Protocol, netip.AddrPort) portState { return test.port }
			for _, finding := range file.findNodePorts(t.Context(), firstHost, probe) {
				got += finding.State
			}
			if got != test.want {
				t.Errorf("%s at %s: the state is %q, want %q", name, vip, got, test.want)
			}
		}
	}
}

func TestTheNodePortOfAHostThatNeverHoldsTheVIPIsFine(t *testing.T) {
	file := fileWithVIP(t, `address: 192.0.2.9, hosts: [192.0.2.2], frontends: [{port: 80, backends: {addresses: [192.0.2.1], port: 30080}}]`)
	probe := func(context.Context, corev1.Protocol, netip.AddrPort) portState { return portTranslated }
	if found := file.findNodePorts(t.Context(), firstHost, probe); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestAServerOfTheHostIsNoNodePort(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if got := newOwnPorts().probe(t.Context(), corev1.ProtocolTCP, netip.MustParseAddrPort(server.Addr().String())); got != portListens {
		t.Errorf("the state is %d, want %d", got, portListens)
	}
}

func TestOnlyDSRToOtherHostsIsComparedWithTheFirewall(t *testing.T) {
	links := []netif.Interface{{Name: "eth0", Index: 7, Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}}
	for frontend, want := range map[string]string{
		"forwarding: Direct, backends: {kind: Nodes}":                "eth0 7 80",
		"forwarding: Tunnel, backends: {addresses: [192.0.2.7]}":     "eth0 7 80",
		"forwarding: Direct, backends: {addresses: [192.0.2.1]}":     "",
		"forwarding: Direct, protocol: UDP, backends: {kind: Nodes}": "",
		"backends: {kind: Nodes}":                                    "",
	} {
		got := ""
		for _, syn := range fileWithVIP(t, "address: 192.0.2.9, frontends: [{port: 80, "+frontend+"}]").packets(firstHost, links, nil, nil, true) {
			got += fmt.Sprintf("%s %d %d", syn.In, syn.Index, syn.To.Port)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", frontend, got, want)
		}
	}
}

func TestHostsAreClientsOnlyIfTheyAreBackends(t *testing.T) {
	links := []netif.Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}}
	for backends, areClients := range map[string]bool{"{kind: Nodes}": true, "{addresses: [192.0.2.7]}": false} {
		syns := fileWithVIP(t, "address: 192.0.2.9, frontends: [{port: 80, backends: "+backends+"}]").packets(firstHost, links, nil, onEth0, false)
		if len(syns) == 0 || syns[0].NotFrom(netip.PrefixFrom(firstHost[0], 32)) == areClients {
			t.Errorf("%s: got %+v", backends, syns)
		}
	}
}

func onEth0(netip.Addr) string { return "eth0" }

func TestOnlyMasqueradedRepliesMustBeForwarded(t *testing.T) {
	links := []netif.Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}}
	for forwarding, want := range map[string]int{"Masquerade": 1, "Direct": 0} {
		file := fileWithVIP(t, "address: 192.0.2.9, frontends: [{port: 80, forwarding: "+forwarding+", backends: {addresses: [192.0.2.7]}}]")
		got := slices.DeleteFunc(file.packets(firstHost, links, nil, onEth0, false), func(p firewall.Packet) bool { return !p.AnswerOf.IsValid() })
		if len(got) != want {
			t.Errorf("%s: got the replies %+v, want %d", forwarding, got, want)
		}
	}
}

func TestARouterFailsTheCheckIfNoMessageAvoidsIt(t *testing.T) {
	for name, test := range map[string]struct{ settings, gateway4, gateway6, want string }{
		"one LAN":                {},
		"a router":               {"", "192.0.2.254", "fe80::1", "behind router fe80::1"},
		"a router in one family": {"", "192.0.2.254", "", ""},
		"the peer as next hop":   {"", "192.0.2.2", "fe80::1", ""},
		"no common VIP":          {", hosts: [192.0.2.1]", "192.0.2.254", "fe80::1", ""},
	} {
		route := func(_, to netip.Addr) (string, netip.Addr, error) {
			text := test.gateway6
			if to.Is4() {
				text = test.gateway4
			}
			gateway, _ := netip.ParseAddr(text)
			return "eth0", gateway, nil
		}
		found := sysctl.Missing(fileWithVIP(t, "address: 192.0.2.9"+test.settings).findRouters(firstHost, route))
		if (len(found) == 0) != (test.want == "") || !strings.Contains(fmt.Sprint(found), test.want) {
			t.Errorf("%s: found %v, want %q", name, found, test.want)
		}
	}
}

func TestTheFirewallIsCheckedForTheServerOfAFloatingAddress(t *testing.T) {
	listeners := model.Map([]uint16{22, 80, 8404}, func(port uint16) model.Listener {
		return model.Listener{Addr: netip.IPv4Unspecified(), Port: port, Proto: model.TCP}
	})
	links := []netif.Interface{{Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")}}}
	for checks, want := range map[string]string{
		"[]": "[]", "[{name: web, port: 80}]": "[80 [8404] true]", "[{name: stopped, port: 81}]": "[]",
	} {
		syns := fileWithVIP(t, "address: 192.0.2.9, hostChecks: "+checks).packets(firstHost, links, listeners, nil, false)
		got := model.Map(syns, func(p firewall.Packet) string { return fmt.Sprint(p.To.Port, p.OtherPorts, p.Exposed && p.ToServer) })
		if fmt.Sprint(got) != want {
			t.Errorf("with the checks %s the packets are %v, want %s", checks, got, want)
		}
	}
}
