package tunnelprobe

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestProbesIgnoreDrainingPodsOfOtherNodes(t *testing.T) {
	remote, local := netip.MustParseAddrPort("[fd44::1]:80"), netip.MustParseAddrPort("[fd44::2]:80")
	port := model.Frontend{Addr: vip6, Port: 80, Proto: model.TCP}
	input := probeInput{NodeState: model.NodeState{VIPs: model.Serving(model.VirtualService{Frontend: port}, model.VirtualService{
		Frontend: port.Decap(),
		Backends: []model.Backend{{Addr: remote, Forwarding: model.Tunnel}, {Addr: local, Weight: 1}},
	})}}
	if targets := input.targets(true); len(targets) != 1 || targets[0].localBackend != local.Addr() {
		t.Errorf("the targets are %v, want the pod %s", targets, local.Addr())
	}
}
