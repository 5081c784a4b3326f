package kube

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
)

// opsShutdownTimeout bounds requests that are still running when the program ends.
const opsShutdownTimeout = 2 * time.Second

// OpsConfig configures the HTTP server for operators.
type OpsConfig struct {
	// Address to listen on, as host:port. Port 0 selects a free port.
	Address string
	// NodeIPs are the node's addresses. If Address has no host, the server listens on NodeIPs and
	// on loopback, or on all addresses if NodeIPs is empty.
	NodeIPs []string
	// RemoteMetrics lets other hosts read /metrics. They can always read /healthz and /readyz.
	RemoteMetrics bool
	// PprofAddress is where to serve profiles, or empty.
	PprofAddress string
	// Gatherer provides the metrics for /metrics.
	Gatherer prometheus.Gatherer
	// Live is called for /healthz. An error means that the process needs a restart. Nil means
	// always alive.
	Live func() error
	// Ready is called for /readyz. An error says what is still missing. Nil means always ready.
	Ready func() error
}

// AddRemoteMetricsFlag adds the flag for OpsConfig.RemoteMetrics.
func AddRemoteMetricsFlag(flags *pflag.FlagSet, remote *bool) {
	flags.BoolVar(remote, "remote-metrics", false,
		"serve /metrics to other hosts and pods, such as Prometheus. Metrics show names, addresses and traffic, and need no credentials")
}

// Ops serves /metrics, /healthz and /readyz, and profiles on another address.
type Ops struct{ endpoints []endpoint }

// endpoint is an address with its server.
type endpoint struct {
	listener net.Listener
	server   *http.Server
}

// ListenOps binds the addresses, so that an address in use causes an error immediately. Run serves
// requests.
func ListenOps(config OpsConfig) (*Ops, error) {
	addresses, err := config.addresses()
	if err != nil {
		return nil, err
	}

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", config.metricsHandler())
	mux.Handle("GET /healthz", healthHandler(config.Live))
	mux.Handle("GET /readyz", healthHandler(config.Ready))

	ops := &Ops{}
	for _, address := range addresses {
		listener, err := net.Listen("tcp", address)
		if errors.Is(err, syscall.EADDRNOTAVAIL) && len(ops.endpoints) > 0 {
			continue // the node lost one of its addresses, or an IPv6 address is tentative
		}
		if err != nil {
			ops.close()
			return nil, fmt.Errorf("cannot listen for metrics and probes on %q: %w. Use --metrics-address to choose a different "+
				"address", address, err)
		}
		ops.endpoints = append(ops.endpoints, endpoint{Bounded(listener), NewServer(mux)})
	}

	if config.PprofAddress == "" {
		// Without a pprof endpoint nobody can read memory profiles, so stop collecting them. That saves more than a
		// megabyte.
		runtime.MemProfileRate = 0
		return ops, nil
	}
	profiles, err := listenPprof(config.PprofAddress)
	if err != nil {
		ops.close()
		return nil, err
	}
	ops.endpoints = append(ops.endpoints, profiles)
	return ops, nil
}

func (c OpsConfig) metricsHandler() http.Handler {
	metrics := promhttp.HandlerFor(c.Gatherer, promhttp.HandlerOpts{CoalesceGather: true})
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if !c.RemoteMetrics && !isFromThisHost(request) {
			http.Error(w, "Metrics are served only to this host. To scrape them, set the chart value monitoring.remoteMetrics, "+
				"or pass --remote-metrics.", http.StatusForbidden)
			return
		}
		metrics.ServeHTTP(w, request)
	})
}

// isFromThisHost reports whether a request comes from loopback, or from the address at which it has arrived. The kernel
// chooses that source for a connection to one of the host's own addresses.
func isFromThisHost(request *http.Request) bool {
	client, err := netip.ParseAddrPort(request.RemoteAddr)
	if err != nil {
		return false
	}
	if client.Addr().IsLoopback() {
		return true
	}
	server, known := request.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return known && client.Addr().Unmap() == server.AddrPort().Addr().Unmap()
}

// addresses lists where to listen. The address that the kubelet probes comes first.
func (c OpsConfig) addresses() ([]string, error) {
	host, port, err := net.SplitHostPort(c.Address)
	if err != nil {
		return nil, fmt.Errorf("invalid --metrics-address %q (must be host:port or :port): %w", c.Address, err)
	}
	if host != "" || len(c.NodeIPs) == 0 {
		return []string{c.Address}, nil
	}

	hosts := slices.Clone(c.NodeIPs)
	for _, text := range c.NodeIPs {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, fmt.Errorf("invalid address %q in --node-ips (must be comma-separated IP addresses of this node): "+
				"%w", text, err)
		}
		loopback := "127.0.0.1"
		if addr.Is6() {
			loopback = "::1"
		}
		hosts = append(hosts, loopback)
	}

	var out []string
	for _, host := range hosts {
		if address := net.JoinHostPort(host, port); !slices.Contains(out, address) {
			out = append(out, address)
		}
	}
	return out, nil
}

func (o *Ops) close() {
	for _, e := range o.endpoints {
		_ = e.listener.Close() // no client was served yet
	}
}

// Addr is the first address that was bound.
func (o *Ops) Addr() net.Addr { return o.endpoints[0].listener.Addr() }

// Run serves until ctx ends, then gives running requests 2 s to finish and returns nil. It returns an error if a server
// stops for any other reason.
func (o *Ops) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, e := range o.endpoints {
		group.Go(func() error { return e.run(ctx) })
	}
	return group.Wait()
}

func (e endpoint) run(ctx context.Context) error {
	failed := make(chan error, 1)
	go func() { failed <- e.server.Serve(e.listener) }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve HTTP on %s: %w", e.listener.Addr(), err)
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), opsShutdownTimeout)
	defer cancel()
	if err := e.server.Shutdown(grace); err != nil {
		_ = e.server.Close() // requests outlived their grace period
	}
	if err := <-failed; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("stop serving HTTP on %s: %w", e.listener.Addr(), err)
	}
	return nil
}

func healthHandler(check func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if check != nil {
			if err := check(); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
		}
		fmt.Fprintln(w, "ok")
	})
}
