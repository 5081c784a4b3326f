package liveness

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

// TestKernelReportsHopsAndPortUnreachable exchanges datagrams between two hosts. The second host's kernel sends ICMP
// port unreachable once its program has exited. A host whose link is down causes no such report.
func TestKernelReportsHopsAndPortUnreachable(t *testing.T) {
	for family, addresses := range map[string][2]string{
		"IPv4": {"10.0.0.1/24", "10.0.0.2/24"}, "IPv6": {"fd00::1/64", "fd00::2/64"},
	} {
		t.Run(family, func(t *testing.T) {
			netnstest.Require(t)
			lan, arrived := netnstest.NewLAN(t), make(chan Datagram, 100)
			var sockets [2]*Socket
			var spaces [2]*netnstest.Space
			var at [2]netip.AddrPort
			for i, address := range addresses {
				spaces[i], at[i] = lan.Host(address), netip.AddrPortFrom(netip.MustParsePrefix(address).Addr(), 7475)
				spaces[i].Do(func() (err error) {
					sockets[i], err = Listen(context.Background(), at[i], func(d Datagram) {
						d.Data = []byte(string(d.Data))
						arrived <- d
					})
					return err
				})
				go sockets[i].Run()
				t.Cleanup(func() { _ = sockets[i].Close() })
			}
			// next sends datagrams from the first host until a datagram or an ICMP error is received, and returns that.
			next := func() Datagram {
				for end := time.Now().Add(time.Minute); time.Now().Before(end); {
					_ = sockets[0].Send(at[1], []byte("question")) // there may be no route yet
					select {
					case d := <-arrived:
						return d
					case <-time.After(50 * time.Millisecond):
					}
				}
				t.Fatal("nothing happened within a minute")
				return Datagram{}
			}
			if d := next(); d.From != at[0].Addr() || d.Hops != OnLinkTTL || d.PortUnreachable || string(d.Data) != "question" {
				t.Errorf("the second host got %+v", d)
			}
			_ = sockets[1].Close()
			for d := next(); ; d = next() {
				if d.PortUnreachable {
					if d.From != at[1].Addr() {
						t.Errorf("the refusal comes from %v", d.From)
					}
					break
				}
			}
			spaces[1].Do(func() error { return netnstest.Link("eth0", false) })
			time.Sleep(100 * time.Millisecond)
			for len(arrived) > 0 {
				<-arrived
			}
			// The first host's kernel gives up after three ARP or NDP requests, one per second, and reports an error.
			// That error must not be mistaken for port unreachable.
			for end := time.Now().Add(4 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				_ = sockets[0].Send(at[1], []byte("question"))
				if len(arrived) > 0 {
					t.Fatalf("the first host got %+v from a host without a link", <-arrived)
				}
			}
		})
	}
}
