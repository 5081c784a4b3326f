package tunnelprobe

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyPodsWithUDPNeedTheFragmenter(t *testing.T) {
	for _, proto := range []model.Protocol{model.TCP, model.UDP} {
		asked := false
		prober := New(Config{Route: func(netip.Addr) (int, netip.Addr) {
			asked = true
			return 0, netip.Addr{}
		}})
		services := servicesOf(model.Frontend{Addr: vip6, Port: 53, Proto: proto}, "[fd44::2]:53")
		prober.input.Store(&probeInput{NodeState: model.NodeState{VIPs: model.Serving(services...)}})
		(&fragmenter{prober: prober}).sync(t.Context())
		if asked != (proto == model.UDP) {
			t.Errorf("the fragmenter asks for the MTU of a pod with %s: %v", proto, asked)
		}
	}
}
