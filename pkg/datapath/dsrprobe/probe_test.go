package dsrprobe

import (
	"net"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// The test runs the commands that the remedies print, so it also shows that they work.
func TestKernelOnlyAPreparedServerAcceptsTheSYN(t *testing.T) {
	netnstest.Require(t)
	for name, test := range map[string]struct {
		node, server, vip string
		tunnel            bool
	}{
		"Direct over IPv4": {"10.0.0.1/24", "10.0.0.2/24", "10.0.0.10", false},
		"Tunnel over IPv4": {"10.0.0.1/24", "10.0.0.2/24", "10.0.0.10", true},
		"Direct over IPv6": {"fd00::1/64", "fd00::2/64", "fd00::10", false},
		"Tunnel over IPv6": {"fd00::1/64", "fd00::2/64", "fd00::10", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lan := netnstest.NewLAN(t)
			node, server := lan.Host(test.node), lan.Host(test.server)
			vip := netip.MustParseAddr(test.vip)
			target := model.RealServer{Addr: netip.MustParsePrefix(test.server).Addr(), Tunnel: test.tunnel}
			node.Dummy("vip", netip.PrefixFrom(vip, vip.BitLen()).String())
			server.Serve(80, "server")
			expect := func(port uint16, want model.SYNReply) {
				t.Helper()
				if got := probeFrom(t, node, netip.AddrPortFrom(vip, port), target); got.Reply != want {
					t.Errorf("port %d: got %+v, want %s", port, got, want)
				}
			}
			expect(80, model.SYNUnanswered)
			server.Do(func() error {
				// The lab's kernel has the modules built in, and the machine may have neither modprobe nor udevadm.
				const optional = `modprobe() { command modprobe "$@" || :; }; udevadm() { :; }; `
				return exec.CommandContext(t.Context(), "sh", "-ec", optional+reason.RealServerSetup(vip, test.tunnel)).Run()
			})
			expect(80, model.SYNAccepted)
			expect(81, model.SYNRefused)
		})
	}
}

func probeFrom(t *testing.T, node *netnstest.Space, frontend netip.AddrPort, server model.RealServer) (result model.RealServerProbe) {
	t.Helper()
	node.Do(func() error {
		routes, err := netif.New(nil)
		if err != nil {
			return err
		}
		defer routes.Close()
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", netip.AddrPortFrom(server.Addr, 80).String())
		if err != nil {
			return err
		}
		result = Probe(t.Context(), routes, frontend, []model.RealServer{server})[0]
		return conn.Close()
	})
	return result
}
