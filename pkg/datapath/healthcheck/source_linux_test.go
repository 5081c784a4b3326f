package healthcheck

import (
	"net"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestACheckHasTheSourceIPOfItsTarget(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	target := model.Target{Addr: netip.MustParseAddrPort(listener.Addr().String()), Source: netip.MustParseAddr("127.0.0.9")}
	conn, err := dial(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := netip.MustParseAddrPort(conn.LocalAddr().String()).Addr(); got != target.Source {
		t.Errorf("the source IP is %v, want %v", got, target.Source)
	}
}
