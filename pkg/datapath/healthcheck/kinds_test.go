package healthcheck

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestHTTPCheckSearchesTheResponseBody(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/late" {
			_, _ = io.WriteString(w, strings.Repeat(".", maxSearch))
		}
		_, _ = io.WriteString(w, "state: UP\n")
	}))
	t.Cleanup(server.Close)
	addr := addrOf(t, server.Listener)
	for name, test := range map[string]struct{ path, body, err string }{
		"the body has the text": {path: "/", body: "state: UP"},
		"the body has another text": {path: "/", body: "state: DOWN",
			err: "HTTP GET /: the response body does not contain the expected text"},
		"the text has another case": {path: "/", body: "STATE: UP",
			err: "the response body does not contain the expected text"},
		"the text comes after 64 KiB": {path: "/late", body: "state: UP",
			err: "the response body does not contain the expected text"},
		"no text is expected": {path: "/late"},
	} {
		t.Run(name, func(t *testing.T) {
			check := model.Check{Type: model.CheckHTTP, Path: test.path, Body: test.body,
				Codes: statusCodes(200, 200)}
			wantError(t, runProbe(t, addr, check), test.err)
		})
	}
}

func TestHTTPSCheckVerifiesCertificatesWithTheCABundle(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = nil
	server.StartTLS()
	t.Cleanup(server.Close)
	addr := addrOf(t, server.Listener)
	bundle := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: server.Certificate().Raw}))
	check := model.Check{Type: model.CheckHTTPS, Path: "/", Codes: statusCodes(404, 404),
		Host: "example.com", Verify: true, CAs: bundle}
	wantError(t, runProbe(t, addr, check), "")
	check.Host = "other.test"
	wantError(t, runProbe(t, addr, check),
		"HTTPS GET /: tls: failed to verify certificate: x509: certificate is not valid for "+
			"other.test")
	check.CAs = "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n"
	wantError(t, runProbe(t, addr, check), "healthCheck.caBundle")
}

// echo starts a UDP server that answers "pong" or stays silent, until the test ends.
func echo(t *testing.T, address string, answer bool) netip.AddrPort {
	t.Helper()
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Skipf("cannot listen on %s: %v", address, err)
	}
	t.Cleanup(func() { conn.Close() })
	go func() {
		buffer := make([]byte, 64)
		for {
			n, peer, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			if answer {
				_, _ = conn.WriteTo([]byte("pong to "+string(buffer[:n])), peer)
			}
		}
	}()
	return netip.MustParseAddrPort(conn.LocalAddr().String())
}

func TestUDPCheck(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		talks, silent := echo(t, address, true), echo(t, address, false)
		gone, err := net.ListenPacket("udp", address)
		if err != nil {
			t.Fatal(err)
		}
		gone.Close()
		refuses := netip.MustParseAddrPort(gone.LocalAddr().String())
		short := 50 * time.Millisecond
		for name, test := range map[string]struct {
			addr           netip.AddrPort
			payload, reply string
			timeout        time.Duration
			err            string
		}{
			"any reply is enough":               {addr: talks},
			"silence without an expected reply": {addr: silent, payload: "ping"},
			"a closed port": {addr: refuses, payload: "ping",
				err: "UDP: connection refused"},
			"a closed port and an empty datagram": {addr: refuses, err: "UDP: connection refused"},
			"the expected reply":                  {addr: talks, payload: "ping", reply: "to ping"},
			"another reply": {addr: talks, payload: "ping",
				reply: "SERVING", err: "UDP: the backend's reply does not contain the expected text"},
			"silence instead of the expected reply": {addr: silent, reply: "pong", timeout: short,
				err: "UDP: no answer within 50ms"},
			"refusal instead of the expected reply": {addr: refuses, reply: "pong",
				err: "UDP: connection refused"},
		} {
			t.Run(address+" "+name, func(t *testing.T) {
				check := model.Check{Type: model.CheckUDP, Payload: test.payload, Reply: test.reply,
					Timeout: test.timeout}
				wantError(t, runProbe(t, test.addr, check), test.err)
			})
		}
	}
}

// grpcServer answers health checks like grpc-go. The services "" and "up" are serving, "down" is
// not, and other services are unknown.
func grpcServer(t *testing.T) netip.AddrPort {
	t.Helper()
	handler := func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/grpc")
		if r.ProtoMajor != 2 || r.URL.Path != healthMethod ||
			r.Header.Get("Content-Type") != "application/grpc" {
			w.WriteHeader(http.StatusUnsupportedMediaType)
			return
		}
		frames := map[string]string{
			"\x00\x00\x00\x00\x00":               "\x00\x00\x00\x00\x02\x08\x01",
			"\x00\x00\x00\x00\x04\x0a\x02up":     "\x00\x00\x00\x00\x02\x08\x01",
			"\x00\x00\x00\x00\x06\x0a\x04down":   "\x00\x00\x00\x00\x02\x08\x02",
			"\x00\x00\x00\x00\x07\x0a\x05empty":  "\x00\x00\x00\x00\x00",
			"\x00\x00\x00\x00\x08\x0a\x06broken": "\x00\x00\x00\x00\x09\x08\x01",
		}
		frame, ok := frames[string(body)]
		if !ok { // without a message, the headers contain the status
			w.Header().Set("Grpc-Status", "5")
			w.Header().Set("Grpc-Message", "unknown%20service")
			return
		}
		w.Header().Set("Trailer", "Grpc-Status")
		_, _ = io.WriteString(w, frame)
		w.Header().Set("Grpc-Status", "0")
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(handler))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return addrOf(t, server.Listener)
}

func TestGRPCCheck(t *testing.T) {
	addr := grpcServer(t)
	for service, want := range map[string]string{
		"": "", "up": "", "down": "gRPC health: status NOT_SERVING",
		"empty":  "gRPC health: status UNKNOWN",
		"other":  "gRPC health: gRPC status 5: the backend does not know the service",
		"broken": "gRPC health: the response is not a HealthCheckResponse",
	} {
		t.Run("service "+service, func(t *testing.T) {
			wantError(t, runProbe(t, addr, model.Check{Type: model.CheckGRPC, Service: service}),
				want)
		})
	}
	wantError(t, runProbe(t, closedAddress(t), model.Check{Type: model.CheckGRPC}),
		"gRPC health: connection refused")
	wantError(t, runProbe(t, addrOf(t, listenHTTP(t)), model.Check{Type: model.CheckGRPC}),
		"gRPC health: ")
	silent := model.Check{Type: model.CheckGRPC, Timeout: 50 * time.Millisecond}
	wantError(t, runProbe(t, addrOf(t, listen(t, "127.0.0.1:0")), silent),
		"gRPC health: no answer within 50ms")
}

// FuzzReadHealth searches for responses that make the reader panic.
func FuzzReadHealth(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x02\x08\x01"))
	f.Add([]byte("\x00\x00\x00\x00\x01\x08"))
	f.Fuzz(func(t *testing.T, frame []byte) {
		if parseHealthResponse(frame) == nil && !strings.HasPrefix(string(frame[frameHeader:]), "\x08") {
			t.Errorf("%q is taken for SERVING", frame)
		}
	})
}

func TestTCPCheckResetsItsConnection(t *testing.T) {
	listener := listen(t, "127.0.0.1:0")
	wantError(t, runProbe(t, addrOf(t, listener), model.Check{Type: model.CheckTCP}), "")
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(),
		"connection reset") {
		t.Errorf("the backend read %v, want a reset: a normal close would leave the connection "+
			"in TIME_WAIT", err)
	}
}
