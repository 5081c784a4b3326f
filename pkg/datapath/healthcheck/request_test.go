package healthcheck

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestRequestTellsWhatTheServerDid(t *testing.T) {
	for name, test := range map[string]struct {
		answer string
		stays  bool
		want   Reply
		err    error
	}{
		"a page":                {"HTTP/1.1 503 No\r\nContent-Length: 2\r\n\r\nno", true, Reply{true, 503}, nil},
		"a stream":              {"HTTP/1.1 200 OK\r\n\r\n", true, Reply{true, 200}, nil},
		"another protocol":      {"SSH-2.0-x\r\n", true, Reply{true, 0}, nil},
		"a close":               {"", false, Reply{}, ErrClosed},
		"silence":               {"", true, Reply{}, ErrStalled},
		"a page that ends soon": {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nno", false, Reply{true, 200}, ErrClosed},
	} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			if request, err := http.ReadRequest(bufio.NewReader(conn)); err == nil && len(request.Header.Get("X-Padding")) > 2000 {
				io.WriteString(conn, test.answer)
			}
			if test.stays {
				io.Copy(io.Discard, conn)
			}
		}()
		check := model.Check{Type: model.CheckHTTP, Timeout: time.Minute}
		if errors.Is(test.err, ErrStalled) {
			check.Timeout = time.Second
		}
		got, err := Request(t.Context(), model.Target{Addr: netip.MustParseAddrPort(listener.Addr().String()), Check: check}, 2000)
		if got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s: %+v and error %v, want %+v and %v", name, got, err, test.want, test.err)
		}
		listener.Close()
	}
}

func TestRequestSpeaksTLSAndFindsAClosedUDPPort(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	target := model.Target{Addr: netip.MustParseAddrPort(server.Listener.Addr().String()),
		Check: model.Check{Type: model.CheckHTTPS, Timeout: time.Minute}}
	if got, err := Request(t.Context(), target, 0); got.Status != http.StatusNotFound || err != nil {
		t.Errorf("by TLS: %+v, error %v", got, err)
	}
	// A connected UDP socket keeps its port reserved, and the kernel rejects datagrams from any other sender.
	taken, err := net.Dial("udp", "127.0.0.1:9")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	target.Addr, target.Check.Type = netip.MustParseAddrPort(taken.LocalAddr().String()), model.CheckUDP
	if got, err := Request(t.Context(), target, 0); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("by UDP: %+v, error %v", got, err)
	}
}
