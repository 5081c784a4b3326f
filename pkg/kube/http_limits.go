package kube

import (
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"
)

// Limits of HTTP servers that anybody may ask. A kubelet's probe gives up after 1 s and a scrape of Prometheus after
// 10 s by default; a request that takes longer than this serves nobody.
const (
	headerTimeout  = 5 * time.Second
	requestTimeout = 30 * time.Second
	maxHeader      = 8 << 10
	// maxPerHost is how many connections one host may have at a port.
	maxPerHost = 16
)

// NewServer makes an HTTP server that spends little on each connection.
func NewServer(handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout, WriteTimeout: requestTimeout,
		IdleTimeout: requestTimeout, MaxHeaderBytes: maxHeader,
	}
}

// Bounded closes the new connections of a host that has too many. There is no limit for all hosts together: any client
// could use it up, the kubelet's probes would then fail, and the kubelet would restart the program.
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
		var host netip.Addr // one for all that is not TCP
		if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
			host = tcp.AddrPort().Addr()
		}
		if b.count(host, 1) {
			return &counted{Conn: conn, end: sync.OnceFunc(func() { b.count(host, -1) })}, nil
		}
		_ = conn.Close() // nothing was sent
	}
}

// count adds to a host's connections, and reports whether the host may have that many.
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
