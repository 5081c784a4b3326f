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
		prober.input.Store(&probeInput{NodeState: model.NodeState{VIPs: model.Serving(model.VirtualService{
			Frontend: model.Frontend{Addr: vip6, Port: 53, Proto: proto}.Decap(),
			Backends: []model.Backend{{Addr: netip.MustParseAddrPort("[fd44::2]:53")}},
		})}})
		(&fragmenter{prober: prober}).sync(t.Context())
		if asked != (proto == model.UDP) {
			t.Errorf("the fragmenter asks for the MTU of a pod with %s: %v", proto, asked)
		}
	}
}
