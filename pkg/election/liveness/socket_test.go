package liveness

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// onLoopback returns a socket, and a function by which it sends to itself.
func onLoopback(t *testing.T, addr netip.Addr, handle func(Datagram)) (*Socket, func(string)) {
	t.Helper()
	s, err := Listen(t.Context(), netip.AddrPortFrom(addr, 0), handle)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, func(text string) {
		if err := s.Send(s.conn.LocalAddr().(*net.UDPAddr).AddrPort(), []byte(text)); err != nil {
			t.Error(err)
		}
	}
}

func TestOnlyAdmittedHostsReachTheSocket(t *testing.T) {
	for _, own := range []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()} {
		var got []string
		s, send := onLoopback(t, own, func(d Datagram) { got = append(got, string(d.Data)) })
		hosts := []netip.Addr{own.Next()}
		for len(hosts) < 1000 {
			hosts = append(hosts, hosts[len(hosts)-1].Next())
		}
		for _, text := range []string{"stranger", "node"} {
			if err := s.Admit(hosts); err != nil {
				t.Fatal(err)
			}
			send(text)
			time.Sleep(100 * time.Millisecond) // let the datagram arrive before the filter is replaced
			hosts[2*maxJump] = own
		}
		for end := time.Now().Add(time.Minute); len(got) == 0 && time.Now().Before(end); {
			s.CatchUp()
		}
		if !slices.Equal(got, []string{"node"}) {
			t.Errorf("%s got %q", own, got)
		}
	}
}

func TestCatchUpReturnsAlthoughTheSocketNeverEmpties(t *testing.T) {
	var s *Socket
	var send func(string)
	handled := 0
	s, send = onLoopback(t, netip.MustParseAddr("127.0.0.1"), func(Datagram) {
		handled++
		if handled < 4*maxReadAtOnce {
			send("again")
		}
	})
	send("first")
	for end := time.Now().Add(time.Minute); handled == 0 && time.Now().Before(end); {
		s.CatchUp()
	}
	if handled == 0 || handled > maxReadAtOnce {
		t.Errorf("one call has handled %d datagrams, want 1 to %d", handled, maxReadAtOnce)
	}
}
