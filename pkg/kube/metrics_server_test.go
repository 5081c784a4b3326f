package kube

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/client-go/util/workqueue"
)

func TestOpsServesProbesAndMetrics(t *testing.T) {
	registry := prometheus.NewRegistry()
	metrics, err := NewQueueMetrics(registry)
	if err != nil {
		t.Fatal(err)
	}
	queue := workqueue.NewTypedRateLimitingQueueWithConfig(workqueue.DefaultTypedControllerRateLimiter[string](),
		workqueue.TypedRateLimitingQueueConfig[string]{Name: "things", MetricsProvider: metrics})
	defer queue.ShutDown()
	queue.Add("one")
	ready := errors.New("caches are not filled")
	ops, err := ListenOps(OpsConfig{Address: "127.0.0.1:0", Gatherer: registry,
		Ready: func() error {
			return ready
		}})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- ops.Run(ctx) }()
	get := func(path string, status int, part string) {
		t.Helper()
		response, err := http.Get("http://" + ops.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		if response.StatusCode != status || !strings.Contains(string(body), part) {
			t.Errorf("%s: %d %q, want %d %q", path, response.StatusCode, body, status, part)
		}
	}
	get("/healthz", http.StatusOK, "ok")
	get("/readyz", http.StatusServiceUnavailable, "caches are not filled")
	ready = nil
	get("/readyz", http.StatusOK, "ok")
	get("/metrics", http.StatusOK, `fairlead_controller_queue_depth{queue="things"} 1`)
	if _, err := ListenOps(OpsConfig{Address: ops.Addr().String(), Gatherer: registry}); err ==
		nil || !strings.Contains(err.Error(), "--metrics-address") {
		t.Errorf("listening on an address in use: %v", err)
	}
	http.DefaultClient.CloseIdleConnections()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestOtherHostsReadMetricsOnlyIfAllowed(t *testing.T) {
	for _, test := range []struct {
		client, server, path string
		remote               bool
		want                 int
	}{
		{"192.0.2.2:1", "192.0.2.1", "/metrics", false, http.StatusForbidden},
		{"[2001:db8::2]:1", "2001:db8::1", "/metrics", false, http.StatusForbidden},
		{"192.0.2.2:1", "127.0.0.1", "/metrics", false, http.StatusForbidden}, // a neighbor, with route_localnet
		{"192.0.2.2:1", "192.0.2.1", "/metrics", true, http.StatusOK},
		{"192.0.2.2:1", "192.0.2.1", "/healthz", false, http.StatusOK},
		{"192.0.2.2:1", "192.0.2.1", "/readyz", false, http.StatusOK},
		{"192.0.2.1:1", "192.0.2.1", "/metrics", false, http.StatusOK},
		{"[2001:db8::1]:1", "2001:db8::1", "/metrics", false, http.StatusOK},
		{"[::1]:1", "::1", "/metrics", false, http.StatusOK},
	} {
		ops, err := ListenOps(OpsConfig{Address: "127.0.0.1:0", Gatherer: prometheus.NewRegistry(), RemoteMetrics: test.remote})
		if err != nil {
			t.Fatal(err)
		}
		ops.close()
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(test.server)})
		request, response := httptest.NewRequestWithContext(ctx, http.MethodGet, test.path, nil), httptest.NewRecorder()
		request.RemoteAddr = test.client
		if ops.endpoints[0].server.Handler.ServeHTTP(response, request); response.Code != test.want {
			t.Errorf("%+v: the status is %d", test, response.Code)
		}
	}
}

func TestClientConfigErrorsNameTheFlag(t *testing.T) {
	for _, tc := range []struct {
		name   string
		config ClientConfig
		says   string
	}{
		{
			"kubeconfig file does not exist", ClientConfig{Kubeconfig: "/does/not/exist"},
			"--kubeconfig=/does/not/exist",
		},
		{"no kubeconfig outside a pod", ClientConfig{}, "pass --kubeconfig=FILE"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Setenv("KUBERNETES_SERVICE_HOST", "")
			if _, err := tc.config.RESTConfig(); err == nil ||
				!strings.Contains(err.Error(), tc.says) {
				t.Errorf("%v, want %q", err, tc.says)
			}
		})
	}
	for _, bad := range []ClientConfig{{QPS: -1, Burst: 1}, {QPS: 1, Burst: -1}} {
		if err := bad.Validate(); err == nil {
			t.Errorf("%+v passes", bad)
		}
	}
}
