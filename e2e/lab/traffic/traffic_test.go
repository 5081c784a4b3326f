package traffic

import (
	"bufio"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

// fakeServer answers on a loopback port with its current line. It closes TCP connections for "close", and is silent for "".
func fakeServer(t *testing.T, network string, line *atomic.Value) netip.AddrPort {
	t.Helper()
	if network == "udp" {
		socket, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { socket.Close() })
		go func() {
			for buffer := make([]byte, 16); ; {
				_, peer, err := socket.ReadFrom(buffer)
				if err != nil {
					return
				}
				if text := line.Load().(string); text != "" {
					socket.WriteTo([]byte(text), peer)
				}
			}
		}()
		return netip.MustParseAddrPort(socket.LocalAddr().String())
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
			go answerLines(socket, line)
		}
	}()
	return netip.MustParseAddrPort(listener.Addr().String())
}

func answerLines(socket net.Conn, line *atomic.Value) {
	defer socket.Close()
	for lines := bufio.NewScanner(socket); line.Load() != "close"; {
		fmt.Fprint(socket, line.Load())
		if !lines.Scan() {
			return
		}
	}
}

func TestFailuresAreReported(t *testing.T) {
	const good = "a 192.0.2.1\n"
	for want, test := range map[Kind]struct{ network, first, second string }{
		"":          {"tcp", good, good},
		Reset:       {"tcp", good, "close"},
		Hang:        {"tcp", good, ""},
		NewFailed:   {"tcp", "close", good},
		WrongSource: {"tcp", "a 192.0.2.2\n", good},
		FlowLost:    {"udp", good, ""},
		FlowMoved:   {"udp", good, "b 192.0.2.1\n"},
		FlowSource:  {"udp", good, "a 192.0.2.2\n"},
	} {
		var line atomic.Value
		line.Store(test.first)
		target := Target{Address: fakeServer(t, test.network, &line), Source: netip.MustParseAddr("192.0.2.1")}
		c := startClient(t.Context(), target, time.Minute)
		c.slots = []*slot{{network: test.network}}
		c.check()
		if line.Store(test.second); test.second == "" {
			c.timeout = 100 * time.Millisecond
		}
		c.check()
		var got Kind
		if failures := c.takeResult().Failures; len(failures) > 0 {
			got = failures[0].Kind
		}
		if got != want {
			t.Errorf("%+v: the first failure is %q, want %q", test, got, want)
		}
	}
}
