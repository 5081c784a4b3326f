package kube

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// Limits for HTTP servers that any host can reach. By default a kubelet probe times out after 1 s and a Prometheus
// scrape after 10 s, so longer timeouts would only let idle clients tie up connections.
const (
	headerTimeout  = 5 * time.Second
	requestTimeout = 30 * time.Second
	maxHeader      = 8 << 10
	// maxPerHost is how many connections one host may have at a port.
	maxPerHost = 16
)

// NewServer returns an HTTP server with timeouts and a header size limit, so that a connection uses few resources.
func NewServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		IdleTimeout: requestTimeout, MaxHeaderBytes: maxHeader,
	}
}

// Bounded returns a listener that closes new connections from a host that already has maxPerHost. There is no overall
// limit on purpose: any client could exhaust it, which would fail the kubelet's probes and restart the program.
func Bounded(listener net.Listener) net.Listener {
	return &bounded{Listener: listener, open: map[netip.Addr]int{}}
}

type bounded struct {
	net.Listener
	mu   sync.Mutex
	open map[netip.Addr]int // connections by host
}

// Accept implements net.Listener.
func (b *bounded) Accept() (net.Conn, error) {
	for {
		conn, err := b.Listener.Accept()
		if err != nil {
			return nil, err
		}
		var host netip.Addr // all connections that are not TCP share the zero Addr
		if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
			host = tcp.AddrPort().Addr()
		}
		if b.count(host, 1) {
			return &counted{Conn: conn, end: sync.OnceFunc(func() { b.count(host, -1) })}, nil
		}
		_ = conn.Close() // nothing was sent
	}
}

// count changes a host's number of connections. It returns false, and changes nothing, if that would exceed maxPerHost.
func (b *bounded) count(host netip.Addr, by int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.open[host] + by
	switch {
	case now > maxPerHost:
		return false
	case now == 0:
		delete(b.open, host)
	default:
		b.open[host] = now
	}
	return true
}

// counted is a connection that is counted until it is closed.
type counted struct {
	net.Conn
	end func()
}

// Close implements net.Conn.
func (c *counted) Close() error {
	c.end()
	return c.Conn.Close()
}
