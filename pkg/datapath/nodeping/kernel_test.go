package nodeping

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

// TestKernelAnswersWithoutAProgram pings a host on which nothing runs, and then the same host without a link.
func TestKernelAnswersWithoutAProgram(t *testing.T) {
	for family, addresses := range map[string][3]string{
		"IPv4": {"10.0.0.1/24", "10.0.0.2/24", "10.0.0.3/24"}, "IPv6": {"fd00::1/64", "fd00::2/64", "fd00::3/64"},
	} {
		t.Run(family, func(t *testing.T) {
			netnstest.Require(t)
			lan := netnstest.NewLAN(t)
			asker, mortal := lan.Host(addresses[0]), lan.Host(addresses[1])
			lan.Host(addresses[2])
			dying, living := netip.MustParsePrefix(addresses[1]).Addr(), netip.MustParsePrefix(addresses[2]).Addr()
			socket, other := openIn(t, asker), openIn(t, asker)
			answers := func(addr netip.Addr) func() bool {
				return func() bool { return socket.Send(addr) == nil && slices.Contains(socket.Replies(), addr) }
			}
			netnstest.Eventually(t, "a reply", time.Minute, answers(dying))
			if replies := other.Replies(); len(replies) > 0 {
				t.Errorf("another socket takes the replies of %v for its own", replies)
			}
			if !passesTCP(asker, dying, time.Minute) {
				t.Error("a closed port does not count as an answer")
			}

			mortal.Do(func() error { return netnstest.Link("eth0", false) })
			asker.Forget()
			socket.Replies()
			// These pings stay in the send buffer while they wait for ARP or NDP.
			for range 2000 {
				_ = socket.Send(dying)
			}
			if err := socket.Send(living); err != nil {
				t.Errorf("pings for a dead host hold up those for a living one: %v", err)
			}
			if passesTCP(asker, dying, 200*time.Millisecond) || slices.Contains(socket.Replies(), dying) {
				t.Error("a host without a link answers")
			}
			netnstest.Eventually(t, "a reply of the living host", time.Minute, answers(living))
		})
	}
}

func TestKernelWithoutARouteCountsAsSilence(t *testing.T) {
	netnstest.Require(t)
	socket := openIn(t, netnstest.NewLAN(t).Host("10.0.0.1/24", "fd00::1/64"))
	for _, addr := range []string{"10.1.0.2", "fd01::2"} {
		if err := socket.Send(netip.MustParseAddr(addr)); err != nil {
			t.Error(err)
		}
	}
}

func TestAnOpenPortPassesTheCheck(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	at := netip.MustParseAddrPort(listener.Addr().String())
	if TCP(at.Port())(t.Context(), Path{}, at.Addr()) != Program {
		t.Error("the check fails while no program accepts the connection")
	}
}

func openIn(t *testing.T, space *netnstest.Space) (socket *Socket) {
	space.Do(func() (err error) {
		socket, err = Open()
		return err
	})
	t.Cleanup(socket.Close)
	return socket
}

func passesTCP(from *netnstest.Space, to netip.Addr, within time.Duration) (passes bool) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	from.Do(func() error {
		passes = TCP(7473)(ctx, Path{}, to) == Kernel
		return nil
	})
	return passes
}
