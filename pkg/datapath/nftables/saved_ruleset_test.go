package nftables

import (
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
)

// stateWithAllRules returns a state that needs all parts of the table but plainPart, and fills all its sets.
func stateWithAllRules() model.NodeState {
	return withHandovers(withGatewaysAndRanges(allForwardings()))
}

// allForwardings returns a state that uses all forwarding modes but no port ranges.
func allForwardings() model.NodeState {
	s := model.NodeState{VIPs: slices.Clone(example.VIPs), Shared: example.Shared}
	s.OwnTunnelDevices, s.LoopLinks = []string{"tunl0"}, []string{"cali1"}
	s.SharedTunnelDevices = []string{"ip6tnl0"}
	s.BalancesToPods = true
	links := []string{"br0", "eth0"}
	s.ForwardGuards = []model.ForwardGuard{{From: links, To: links, Bridges: links[:1], AllowsIPsec: kernelHasIPsec()}, {IPv6: true, From: links, To: links}}
	for i := range s.ForwardGuards {
		s.ForwardGuards[i].Closed, s.ForwardGuards[i].LocalBridges = links[:1], links
	}
	s.AvoidsUDPNodePorts = true
	s.VIPs = s.VIPs.With(&model.VIP{Addr: netip.MustParseAddr("fd00::103"), Unbound: true})
	s.TunnelPeers = addrs("10.0.0.1", "fd00::1")
	s.PodSourceIPs = map[netip.Addr]netip.Addr{s.Pods[0]: s.TunnelPeers[0], s.Pods[1]: s.TunnelPeers[1]}
	for i, addr := range addrs("10.0.0.101", "fd00::101") {
		tcp, udp := model.Frontend{Addr: addr, Port: 80, Proto: model.TCP}, model.Frontend{Addr: addr, Port: 53, Proto: model.UDP}
		s.VIPs = s.VIPs.With(&model.VIP{
			Addr: addr, Exposed: true, VirtualServices: virtualServices(model.Direct, tcp, tcp.Outside(), tcp.Decap(), tcp.ForSYNs()),
			DivertedSYNs: []model.Frontend{tcp}, AwaitingPod: []model.Frontend{tcp},
			// tcp is still in IPVS too, as during a handover
			ServiceProxyFrontends: model.Sorted([]model.Frontend{tcp, udp}, model.Frontend.Compare),
			DeniedLocally:         []model.Frontend{tcp}, Relayed: []model.Relayed{{Frontend: tcp, ProxyProtocol: 1}},
			InternalServiceProxyFrontends: []model.Frontend{tcp},
			SNATs: []model.SNAT{{
				VIP: addr, Backend: netip.AddrPortFrom(s.Pods[i], 80), Proto: model.TCP, Source: model.FromClient,
			}},
		})
		dsr := s.VIPs.Find(addr)
		dsr.ForwardsByDSR = true
		dsr.VirtualServices = append(dsr.VirtualServices, virtualServices(model.Tunnel, model.Frontend{Addr: addr, Port: 81, Proto: model.TCP}.Outside())...)
		diverted := model.Frontend{Addr: addr, Port: 82, Proto: model.TCP}
		dsr.VirtualServices = append(dsr.VirtualServices, virtualServices(model.Direct, diverted, diverted.ForSYNs())...)
		dsr.DivertedSYNs = append(dsr.DivertedSYNs, diverted)
		dsr.DSRBackends = []model.DSRBackend{{Frontend: model.Frontend{Addr: addr, Port: 443, Proto: model.TCP}, BlocksLocalClients: true}}
		dsr.VirtualServices[0].Backends = []model.Backend{{Addr: netip.AddrPortFrom(s.TunnelPeers[i], 80), Weight: 1, Forwarding: model.Direct}}
		s.Untracked = append(slices.Clone(s.Untracked), tcp)
		s.HostPortRedirects = append(s.HostPortRedirects, model.HostPortRedirect{
			Frontend: udp, NodePort: 30053, Node: s.TunnelPeers[i], HostPortPods: s.Pods[i : i+1],
		})
	}
	return s
}

// withGatewaysAndRanges adds a VIP of each family with a gateway, egress and a port range.
func withGatewaysAndRanges(s model.NodeState) model.NodeState {
	everywhere := []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("2001:db8::/32")}
	s.UsesPortRanges = true
	for i, addr := range addrs("10.0.0.102", "fd00::102") {
		first := model.Frontend{Addr: addr, Port: 10000, Proto: model.UDP}
		s.VIPs = s.VIPs.With(&model.VIP{
			Addr: addr, VirtualServices: virtualServices(model.Masquerade, first, first.Range()),
			PortRanges: []model.PortRange{{Frontend: first, Last: 59999, Leader: first}},
		})
		gateway := model.VIPGateway{Addr: addr.Next(), Interface: "dmz"}
		s.Gateways = append(s.Gateways, model.GatewayRoute{VIPGateway: gateway, Slot: i, VIPs: []netip.Addr{addr}})
		s.Egress = append(s.Egress, model.Egress{Pod: s.Pods[i], VIP: addr, Destinations: model.NetworksOf(everywhere, addr.Is4())})
		s.ClusterNetworks = append(s.ClusterNetworks, netip.PrefixFrom(s.Pods[i], addr.BitLen()))
	}
	return s
}

func TestEverythingHasAllPartsAndElements(t *testing.T) {
	state := stateWithAllRules()
	state.ForwardGuards[0].AllowsIPsec = true // even if this kernel would reject the rules
	all, err := contentOf(state)
	if err != nil || !slices.Equal(append(all.ruleFiles, plainPart), AllParts()) {
		t.Errorf("the parts are %v, error %v", all.ruleFiles, err)
	}
	for _, o := range mainLayout.setInfos {
		if !o.isTransient && !slices.ContainsFunc(all.elements, func(e setElement) bool { return e.setName == o.name }) {
			t.Errorf("no test saves an element of %s", o.name)
		}
	}
}

// saveAndLoad saves the ruleset to a file and loads it again, as a host does across a reboot.
func saveAndLoad(t *testing.T, program string) {
	t.Helper()
	listing, err := exec.Command(program, "list", "ruleset").Output()
	file := filepath.Join(t.TempDir(), "nftables.conf")
	if err := errors.Join(err, os.WriteFile(file, append([]byte("flush ruleset\n"), listing...), 0o600)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(program, "-f", file).CombinedOutput(); err != nil {
		t.Fatalf("%s refuses its own listing: %v: %s", program, err, out)
	}
}

func TestKernelASavedRulesetLoadsAndIsReplaced(t *testing.T) {
	t.Run("the nft of this machine", func(t *testing.T) { testSavedRuleset(t, "nft") })
	t.Run("a newer nft", func(t *testing.T) {
		newer, err := exec.Command("../../../e2e/nft/get.sh", "cached").Output()
		if err != nil {
			t.Skip("needs a newer nft, which make test-kernel downloads")
		}
		testSavedRuleset(t, strings.TrimSpace(string(newer)))
	})
}

func testSavedRuleset(t *testing.T, program string) {
	testSavedState(t, program, allForwardings())
	testSavedState(t, program, stateWithAllRules())
	testSavedState(t, program, model.NodeState{VIPs: model.Closed(web4.Addr, web6.Addr), Shared: model.Shared{Plain: true, Multipath: true}})
}

func testSavedState(t *testing.T, program string, state model.NodeState) {
	table, _ := realTable(t)
	outside, err := NewOutside()
	if err != nil {
		t.Fatal(err)
	}
	syncBoth := func() [2]bool {
		changed, err := outside.Sync(t.Context(), state.VIPs)
		if err != nil {
			t.Fatal(err)
		}
		return [2]bool{changed, mustSync(t, table, state)}
	}
	syncBoth()
	if err := table.RecordTakeovers(map[netip.Addr][]netip.Addr{web4.Addr: state.TunnelPeers, web6.Addr: state.TunnelPeers}); err != nil {
		t.Fatal(err)
	}
	saveAndLoad(t, program)
	for _, stale := range []interface {
		Intact() (bool, error)
		ownedElements(...string) ([]setElement, error)
	}{table, outside} {
		intact, errIntact := stale.Intact()
		vips, err := stale.ownedElements(vips4, vips6)
		if err := errors.Join(errIntact, err); intact || len(vips) > 0 || err != nil {
			t.Errorf("the stale table is intact: %v, and records %v; error %v", intact, vips, err)
		}
	}
	if got := [2][2]bool{syncBoth(), syncBoth()}; got != [2][2]bool{{true, true}, {false, false}} {
		t.Errorf("two Syncs of both tables have written: %v, want only the first", got)
	}
	owned, err := table.Owned(t.Context())
	if diff := cmp.Diff(state.VIPs.Addrs(), owned, compareAddrs); diff != "" || err != nil {
		t.Errorf("error %v, owned (-want +got):\n%s", err, diff)
	}
}

func kernelHasIPsec() bool {
	_, err := os.Stat("/proc/sys/net/core/xfrm_acq_expires")
	return err == nil
}
