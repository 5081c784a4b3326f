package datapath

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestANodeLeavesItsOwnHostPortOut(t *testing.T) {
	const own, other = "10.87.0.1:8080", "10.87.0.2:8080"
	for name, test := range map[string]struct {
		backends                      []string
		socket, forwarded, standalone bool
		weights                       []uint16
		redirects                     int
	}{
		"beside another backend":           {backends: []string{own, other}, weights: []uint16{0, 1}},
		"but not the only backend":         {backends: []string{own}, weights: []uint16{1}, redirects: 1},
		"nor one that gets packets by DSR": {backends: []string{own, other}, forwarded: true, weights: []uint16{1, 1}, redirects: 1},
		"nor a socket":                     {backends: []string{own, other}, socket: true, weights: []uint16{1, 1}},
		"nor with fairlead-lb":             {backends: []string{own, other}, standalone: true, weights: []uint16{1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := NewFakeKernel(nftables.NewFake())
			if !test.socket {
				f.Table.SetHostPorts(model.Frontend{Addr: foreign, Port: 8080, Proto: model.TCP})
			}
			d := f.NewDatapath()
			d.kernel.Standalone = test.standalone
			planned := virtualService(vip4, 80, test.backends...)
			state := model.NodeState{VIPs: model.Serving(planned)}
			state.VIPs[0].OwnBackends = []model.OwnBackend{{
				Frontend: planned.Frontend, Backend: netip.MustParseAddrPort(own), MayBeHostPort: true, GetsForwarded: test.forwarded,
			}}
			first := apply(t, d, state)
			service, _, _ := f.IPVS.VirtualService(planned.Frontend)
			weights := model.Map(service.Backends, func(b model.Backend) uint16 { return b.Weight })
			if !slices.Equal(weights, test.weights) || len(first.Table.HostPortRedirects) != test.redirects {
				t.Errorf("%s: weights %v and redirects %v, want %v and %d", name, weights, first.Table.HostPortRedirects, test.weights, test.redirects)
			}
			if again := apply(t, d, state); again.Writes > 0 || again.Table.VIPs[0] != first.Table.VIPs[0] {
				t.Errorf("%s: the same state has %d writes, or a new copy of the VIP", name, again.Writes)
			}
		})
	}
}
