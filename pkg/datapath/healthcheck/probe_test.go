package healthcheck

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/model"
)

// patience bounds every wait for a real event.
const patience = 30 * time.Second

func statusCodes(first, last int) (out model.StatusCodes) {
	out.Add(first, last)
	return out
}

func addrOf(t *testing.T, listener net.Listener) netip.AddrPort {
	t.Helper()
	addr, err := netip.ParseAddrPort(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Skipf("cannot listen on %s: %v", address, err)
	}
	t.Cleanup(func() { listener.Close() })
	return listener
}

// closedAddress returns an address without a listener.
func closedAddress(t *testing.T) netip.AddrPort {
	listener := listen(t, "127.0.0.1:0")
	addr := addrOf(t, listener)
	listener.Close()
	return addr
}

func runProbe(t *testing.T, addr netip.AddrPort, check model.Check) error {
	t.Helper()
	if check.Timeout == 0 {
		check.Timeout = patience
	}
	ctx, cancel := context.WithTimeout(t.Context(), check.Timeout)
	defer cancel()
	return new(prober).probe(ctx, model.Target{Addr: addr, Check: check})
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if want == "" && err != nil ||
		want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("error %v, want %q", err, want)
	}
}

// TestEveryCheckTypeIsImplemented runs a check of each type that the API accepts. The test fails
// if a new type is missing in prober.probe.
func TestEveryCheckTypeIsImplemented(t *testing.T) {
	types := typesInSchema(t)
	if len(types) < 5 {
		t.Fatalf("the schema has the types %v, want at least TCP, HTTP, HTTPS, UDP and GRPC", types)
	}
	for _, name := range types {
		err := runProbe(t, closedAddress(t), model.Check{Type: name, Path: "/"})
		if err == nil || errors.Is(err, ErrNotMade) {
			t.Errorf("type %s: error %v, want that of a backend that refuses connections", name, err)
		}
	}
	open := addrOf(t, listen(t, "127.0.0.1:0"))
	wantError(t, runProbe(t, open, model.Check{Type: "ICMP"}), `health check type "ICMP" is unknown`)
}

// typesInSchema returns the values of healthCheck.type that the CRD of VIPPool accepts.
func typesInSchema(t *testing.T) []model.CheckType {
	t.Helper()
	text, err := os.ReadFile("../../../manifests/crds/fairlead.dev_vippools.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type schema struct {
		Properties map[string]schema
		Enum       []model.CheckType
	}
	var crd struct {
		Spec struct {
			Versions []struct {
				Schema struct{ OpenAPIV3Schema schema }
			}
		}
	}
	if err := yaml.Unmarshal(text, &crd); err != nil {
		t.Fatal(err)
	}
	spec := crd.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["spec"]
	return spec.Properties["healthCheck"].Properties["type"].Enum
}

func TestTCPCheck(t *testing.T) {
	tcp := model.Check{Type: model.CheckTCP}
	wantError(t, runProbe(t, addrOf(t, listen(t, "127.0.0.1:0")), tcp), "")
	wantError(t, runProbe(t, addrOf(t, listen(t, "[::1]:0")), tcp), "")
	wantError(t, runProbe(t, closedAddress(t), tcp), "TCP connect: connection refused")
}

func TestHTTPCheck(t *testing.T) {
	var mu sync.Mutex
	var received *http.Request
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		received = r
		mu.Unlock()
		switch r.URL.Path {
		case "/down":
			w.WriteHeader(http.StatusServiceUnavailable)
		case "/moved":
			http.Redirect(w, r, "/down", http.StatusFound)
		case "/reset":
			conn, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				conn.Close()
			}
		}
	}))
	t.Cleanup(server.Close)
	addr := addrOf(t, server.Listener)
	for name, test := range map[string]struct {
		check model.Check
		err   string
	}{
		"expected code":     {check: model.Check{Path: "/", Codes: statusCodes(200, 399)}},
		"expected redirect": {check: model.Check{Path: "/moved", Codes: statusCodes(200, 399)}},
		"unexpected redirect": {check: model.Check{Path: "/moved", Codes: statusCodes(200, 200)},
			err: "HTTP GET /moved: status 302 Found"},
		"unexpected code": {check: model.Check{Path: "/down?token=1", Codes: statusCodes(200, 399)},
			err: "HTTP GET /down: status 503 Service Unavailable"},
		"expected error code": {check: model.Check{Path: "/down", Codes: statusCodes(503, 503)}},
		"connection without response": {check: model.Check{Path: "/reset", Codes: statusCodes(200, 399)},
			err: "HTTP GET /reset: the backend closed the connection"},
		"invalid path": {check: model.Check{Path: "/%zz", Codes: statusCodes(200, 399)},
			err: "invalid URL escape"},
	} {
		t.Run(name, func(t *testing.T) {
			test.check.Type = model.CheckHTTP
			wantError(t, runProbe(t, addr, test.check), test.err)
		})
	}
	wantError(t, runProbe(t, addr, model.Check{Type: model.CheckHTTP, Path: "/ready?full=1",
		Host: "web.example", Codes: statusCodes(200, 200)}), "")
	mu.Lock()
	defer mu.Unlock()
	if received.Host != "web.example" || received.URL.String() != "/ready?full=1" ||
		received.Method != http.MethodGet || received.UserAgent() != userAgent {
		t.Errorf("received %s %s for %s from %s", received.Method, received.URL, received.Host,
			received.UserAgent())
	}
}

func TestSilentBackendFailsAtTheTimeout(t *testing.T) {
	addr := addrOf(t, listen(t, "127.0.0.1:0")) // accepts connections and never answers
	check := model.Check{Type: model.CheckHTTP, Path: "/", Codes: statusCodes(200, 399),
		Timeout: 50 * time.Millisecond}
	wantError(t, runProbe(t, addr, check), "HTTP GET /: no answer within 50ms")
}

func TestHTTPSCheck(t *testing.T) {
	var name atomic.Value
	server := httptest.NewUnstartedServer(
		http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			name.Store(r.TLS.ServerName)
		}))
	// the server logs that clients reject its certificate
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)
	addr := addrOf(t, server.Listener)
	check := model.Check{Type: model.CheckHTTPS, Path: "/", Codes: statusCodes(200, 200)}
	wantError(t, runProbe(t, addr, check), "")
	if got := name.Load(); got != "" {
		t.Errorf("without a host the handshake named %q", got)
	}
	check.Host = "web.example:443"
	wantError(t, runProbe(t, addr, check), "")
	if got := name.Load(); got != "web.example" {
		t.Errorf("the handshake named %q, want web.example", got)
	}
	check.Verify = true
	wantError(t, runProbe(t, addr, check), "HTTPS GET /: tls: failed to verify certificate: x509: ")
	wantError(t, runProbe(t, addrOf(t, listenHTTP(t)), model.Check{Type: model.CheckHTTPS, Path: "/",
		Codes: statusCodes(200, 200)}),
		"HTTPS GET /: tls: first record does not look like a TLS handshake")
}

func listenHTTP(t *testing.T) net.Listener {
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	return server.Listener
}

// TestCheckerReportsBackendFailureAndRecovery runs the Checker with real connections.
func TestCheckerReportsBackendFailureAndRecovery(t *testing.T) {
	var healthy atomic.Bool
	healthy.Store(true)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !healthy.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(server.Close)
	news := make(chan struct{}, 1)
	var checks atomic.Int32
	checker := New(Config{
		Notify:  func() { news <- struct{}{} },
		Observe: func(model.Target, time.Duration, error) { checks.Add(1) },
	})
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() { checker.Run(ctx) })
	t.Cleanup(func() { cancel(); work.Wait() })
	target := model.Target{Addr: addrOf(t, server.Listener), Check: model.Check{
		Type: model.CheckHTTP, Path: "/", Codes: statusCodes(200, 399), Interval: 5 * time.Millisecond,
		Timeout: patience, Rise: 2, Fall: 2,
	}}
	checker.Change(targetsOf(target))
	for deadline := time.Now().Add(patience); checks.Load() == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("nothing was checked")
		}
	}
	for _, up := range []bool{false, true} {
		healthy.Store(up)
		select {
		case <-news:
		case <-time.After(patience):
			t.Fatalf("no notification that the backend is healthy: %v", up)
		}
		if got := checker.Verdict(target); got.Down == up ||
			!up && got.Reason != "HTTP GET /: status 500 Internal Server Error" {
			t.Errorf("healthy %v, verdict %+v", up, got)
		}
	}
}
