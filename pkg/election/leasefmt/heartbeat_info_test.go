package leasefmt

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestInfoIsDecoded(t *testing.T) {
	info := Info{
		Capability: CurrentCapability,
		Interfaces: []model.Interface{{Name: "eth0", MAC: "02:00:00:00:00:01", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}},
		Addresses:  []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")},
		NodeFacts:  model.NodeFacts{FailedVIPs: []string{"10.0.0.9"}},
	}
	same := cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})
	read, err := DecodeInfo(info.Encode())
	if diff := cmp.Diff(info, read, same); err != nil || diff != "" {
		t.Errorf("error %v, read (-written +read):\n%s", err, diff)
	}
}

func TestAStoppingSpeakerKeepsTheFactsThatOutliveIt(t *testing.T) {
	own := []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	settings := Info{StandaloneVIPs: own, ProxyUsesIPVS: true, Isolated: true, Cilium: model.Cilium{ReplacesKubeProxy: true}}
	settings.BootID, settings.CalicoStart = "a", "2027-01-01T00:05:00Z"
	kernel := settings
	kernel.Addresses, kernel.Gateways, kernel.SourceIPs, kernel.TunnelEndpoints = own, own, own, own
	kernel.TunnelFailures = model.TunnelFailures{{IPv6: true, Why: "a firewall drops the probes"}}
	kernel.TunnelError, kernel.Unprobed4, kernel.Unprobed6 = "no tunnel device", true, true
	running := kernel
	running.Interfaces, running.ProbesTunnels = []model.Interface{{Name: "eth0"}}, true
	running.Sessions = []model.BGPSession{{}}

	same := cmpopts.EquateComparable(netip.Addr{})
	if diff := cmp.Diff(kernel, running.ForStoppingSpeaker(), same); diff != "" {
		t.Errorf("the speaker stops (-want +got):\n%s", diff)
	}
	running.ShuttingDown, settings.ShuttingDown = true, true
	if diff := cmp.Diff(settings, running.ForStoppingSpeaker(), same); diff != "" {
		t.Errorf("the node shuts down (-want +got):\n%s", diff)
	}
}

func TestAPeerAddsNoTunnelThatTheHeartbeatHas(t *testing.T) {
	end4, end6 := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")
	before := Info{TunnelEndpoints: []netip.Addr{end4, end6}}
	sent, err := DecodeInfo(Info{Unprobed4: true, Unprobed6: true, TunnelEndpoints: []netip.Addr{end4}}.Encode())
	if got := sent.WithPreviousResultsForUntestedTunnels(before).TunnelEndpoints; err != nil || !reflect.DeepEqual(got, before.TunnelEndpoints) {
		t.Errorf("the tunnel endpoints are %v, error %v", got, err)
	}
}

func TestTunnelsOfAnEarlierBootAreNotCopied(t *testing.T) {
	before := Info{BootID: "a", TunnelEndpoints: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}.ForStoppingSpeaker()
	for bootID, want := range map[string]int{"a": 1, "b": 0} {
		got := Info{BootID: bootID, Unprobed4: true}.WithPreviousResultsForUntestedTunnels(before).TunnelEndpoints
		if len(got) != want {
			t.Errorf("boot %s has the tunnel endpoints %v, want %d", bootID, got, want)
		}
	}
}

func TestHeartbeatsTellWhichVIPsAreBound(t *testing.T) {
	for name, test := range map[string]struct {
		bound map[string]bool
		lacks bool
	}{
		"the speaker does not tell": {nil, false},
		"nothing is bound":          {map[string]bool{}, true},
		"another VIP is bound":      {map[string]bool{"192.0.2.11": true}, true},
		"the VIP is bound":          {map[string]bool{"192.0.2.10": true, "192.0.2.11": true}, false},
	} {
		info, err := DecodeInfo(Info{Bound: NewBoundVIPs(test.bound)}.Encode())
		if got := info.Bound.Lacks("192.0.2.10"); err != nil || got != test.lacks {
			t.Errorf("%s: Lacks is %t, error %v", name, got, err)
		}
	}
}
