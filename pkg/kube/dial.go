package kube

import (
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// A control plane node that loses power does not close its TCP connections, and the Service "kubernetes" keeps its
// endpoint for a while. So clients must detect connections on which the API server has stopped responding, and must
// expect a new connection to reach the dead server again.

// SilenceLimit is how long an HTTP/2 connection to an API server may receive nothing, not even the reply to a ping,
// before it is closed. A slow server does not reach this limit, because it answers pings without etcd.
const SilenceLimit = pingAfter + pingTimeout

const (
	// An HTTP/2 connection sends a ping after pingAfter without a frame, and is closed if no reply arrives within
	// pingTimeout. Longer times leave a watch on a dead server for longer, and shorter ones close working connections.
	// Unlike a TCP keepalive, the ping passes through a proxy in front of the API servers.
	pingAfter   = time.Second
	pingTimeout = 3 * time.Second
	// dialTimeout is the total time for opening one connection, including all parallel attempts. Waiting longer would
	// not help, because a Lease renewal that needs the connection would already be too late.
	dialTimeout = 5 * time.Second
	// dialAgainAfter is how long to wait for a TCP connection before starting another attempt in parallel, as in RFC
	// 8305. Each attempt has a new source port, so the service proxy may choose another API server. A short time is
	// safe, because even the kernel of an overloaded server accepts connections at once.
	dialAgainAfter = 300 * time.Millisecond
	// maxHandshakeTime equals the default TLS handshake timeout of net/http.
	maxHandshakeTime = 10 * time.Second
)

// setHTTP2PingTimes sets the environment variables for HTTP/2 pings, which are client-go's only way to configure them.
// It keeps values that the user has set.
var setHTTP2PingTimes = sync.OnceFunc(func() {
	for name, after := range map[string]time.Duration{
		"HTTP2_READ_IDLE_TIMEOUT_SECONDS": pingAfter, "HTTP2_PING_TIMEOUT_SECONDS": pingTimeout,
	} {
		if os.Getenv(name) == "" {
			_ = os.Setenv(name, strconv.Itoa(int(after.Seconds()))) // fails only for an invalid name
		}
	}
})

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// dialTCP opens a connection with TCP keepalives, so that the kernel closes it if the server does not respond for 5 s.
// HTTP/1.1 needs that, because it has no pings.
func dialTCP(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second, Interval: time.Second, Count: 3},
		Control:         limitRetransmissions,
	}
	return dialer.DialContext(ctx, network, address)
}

// dialer opens connections to whichever API server answers.
type dialer struct {
	dial    dialFunc
	usesTLS bool
	// unanswered counts the consecutive connections on which the server did not answer the TLS handshake in time.
	unanswered atomic.Int32
}

// DialContext starts a new connection attempt every dialAgainAfter, and returns the result of the first that finishes.
func (d *dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	type result struct {
		conn net.Conn
		err  error
	}
	first, done := make(chan result), make(chan struct{})
	defer close(done)
	for {
		go func() {
			conn, err := d.dial(ctx, network, address)
			select {
			case first <- result{conn, err}:
			case <-done:
				if err == nil {
					_ = conn.Close() // another attempt finished first, so this connection is unused
				}
			}
		}()

		select {
		case r := <-first:
			if r.err != nil || !d.usesTLS {
				return r.conn, r.err
			}
			return d.limitHandshake(r.conn), nil
		case <-time.After(dialAgainAfter):
		}
	}
}

// limitHandshake sets a timeout for the server's first byte in the TLS handshake. An established TCP connection is no
// proof that the API server is alive, because a proxy in front of it may have accepted the connection. The timeout
// doubles after each failure, up to maxHandshakeTime, so that a handshake with an overloaded server can still finish.
func (d *dialer) limitHandshake(conn net.Conn) net.Conn {
	limit := min(pingTimeout<<min(d.unanswered.Load(), 2), maxHandshakeTime)
	return &handshakeConn{Conn: conn, dialer: d, limit: limit}
}

// handshakeConn is a connection whose first Read has a timeout.
type handshakeConn struct {
	net.Conn
	dialer  *dialer
	limit   time.Duration
	started atomic.Bool
}

// Read implements net.Conn.
func (c *handshakeConn) Read(data []byte) (int, error) {
	if c.started.Swap(true) {
		return c.Conn.Read(data)
	}
	started := time.Now()
	_ = c.SetReadDeadline(started.Add(c.limit)) // fails only on a closed connection, which Read then reports
	n, err := c.Conn.Read(data)
	_ = c.SetReadDeadline(time.Time{})
	switch {
	case os.IsTimeout(err):
		c.dialer.unanswered.Add(1)
	case err == nil && time.Since(started) < pingTimeout:
		c.dialer.unanswered.Store(0)
	}
	return n, err
}
