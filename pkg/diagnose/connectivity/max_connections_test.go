package connectivity

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestMaxConnectionsIsReportedOnlyIfNoBackendSurelyHasRoom(t *testing.T) {
	key := model.Frontend{Addr: netip.MustParseAddr(testVIP), Port: 80, Proto: model.TCP}
	full := model.Backend{Addr: netip.MustParseAddrPort("10.1.0.1:80"), Weight: 1, MaxConnections: 100}
	other := model.Backend{Addr: netip.MustParseAddrPort("10.1.0.2:80"), Weight: 1, MaxConnections: 100}
	state := model.Serving(model.VirtualService{Frontend: key.Outside(), Backends: []model.Backend{full, other}})[0]
	for count, want := range map[int]ConnectionLimit{74: {}, 75: {Count: 75, Max: 100}} {
		kernel := &fakeNode{remembered: map[netip.AddrPort]int{full.Addr: 100, other.Addr: count}}
		probe := vipProbe{Node: kernel.node()}
		if got := probe.connectionLimit(state, key); got != want {
			t.Errorf("with %d connections: got %+v, want %+v", count, got, want)
		}
	}
}
