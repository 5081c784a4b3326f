package bgp

import (
	"net"
	"net/netip"
	"os/exec"
	"testing"
	"time"
)

// connectAsAnotherProgram starts a child process that holds a connection to a router. The returned function stops it.
func connectAsAnotherProgram(t *testing.T, router netip.AddrPort) (end func()) {
	t.Helper()
	conn, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(router))
	must(t, err)
	defer conn.Close()
	file, err := conn.File()
	must(t, err)
	defer file.Close()
	other := exec.CommandContext(t.Context(), "sleep", "600")
	other.ExtraFiles = append(other.ExtraFiles, file)
	must(t, other.Start())
	return func() {
		other.Process.Kill()
		other.Wait()
	}
}

func TestTheSessionOfAnotherProgramIsLeftAlone(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback.AsSlice()})
	must(t, err)
	defer listener.Close()
	addr := listener.Addr().(*net.TCPAddr).AddrPort()
	end := connectAsAnotherProgram(t, addr)
	peer := (&router{port: addr.Port()}).peer()
	s := newTestSpeaker(t)
	must(t, s.Set(testNode, []Peer{peer}, nil))
	if problem := s.Sessions()[0].Problem; len(s.peers) != 0 || problem != foreignSessionProblem {
		t.Errorf("%d sessions are being opened, and the problem is %q", len(s.peers), problem)
	}

	fromElsewhere := peer
	fromElsewhere.Source = netip.MustParseAddr("127.0.0.2")
	if s.checkForeignSession(fromElsewhere, time.Now()) {
		t.Error("a session from another address waits, too")
	}

	end()
	must(t, s.setPeers(map[netip.Addr]Peer{peer.Router: peer}, time.Now().Add(foreignCheckInterval)))
	if len(s.peers) != 1 {
		t.Error("no session is opened after the other program has ended")
	}
}

func TestSocketAddressesOfBothFamilies(t *testing.T) {
	for text, want := range map[string]string{ // as a little-endian kernel prints them (amd64, arm64)
		"B80D0120000000000000000001000000:00B3": "[2001:db8::1]:179",
		"0000000000000000FFFF0000010200C0:00B3": "192.0.2.1:179",
	} {
		if got := parseSocketAddress(text); got.String() != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
