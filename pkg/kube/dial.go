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

// A node that loses power ends no connection, and the Service `kubernetes` keeps its endpoint for a while. So
// connections to the API server must notice silence, and a new connection may lead to the dead server again.

// SilenceLimit is how long a connection to an API server may stay silent in spite of an HTTP/2 ping. A slow server is
// not silent: it answers pings without etcd.
const SilenceLimit = pingAfter + pingTimeout

const (
	// An HTTP/2 connection gets a ping after pingAfter without a frame, and ends after pingTimeout more. Unlike
	// TCP's keepalive, the ping passes a proxy in front of the API servers.
	pingAfter   = time.Second
	pingTimeout = 3 * time.Second
	// dialTimeout bounds the attempts at one connection. A Lease renewal would be too late after this time anyway.
	dialTimeout = 5 * time.Second
	// dialAgainAfter is when another attempt starts beside those without an answer, as in RFC 8305. Each attempt
	// has another source port, so the service proxy chooses anew. The kernel of a slow server answers at once.
	dialAgainAfter = 300 * time.Millisecond
	// maxHandshakeTime is the limit of net/http for a TLS handshake.
	maxHandshakeTime = 10 * time.Second
)

// setHTTP2PingTimes sets the times of the HTTP/2 pings. client-go takes them only from the environment, where a user
// may have set others.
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

// dialTCP opens a connection that the kernel ends after 5 s of silence. HTTP/1.1 has no pings.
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
	// unanswered counts the connections in a row on which no server began its handshake in time.
	unanswered atomic.Int32
}

// DialContext returns the first connection of its attempts, or the first error.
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
					_ = conn.Close() // nothing was sent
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

// limitHandshake limits the wait for the first byte: a proxy accepts connections for a dead server, too. An
// overloaded server gets twice the time after each failure, or no handshake would ever end.
func (d *dialer) limitHandshake(conn net.Conn) net.Conn {
	limit := min(pingTimeout<<min(d.unanswered.Load(), 2), maxHandshakeTime)
	return &handshakeConn{Conn: conn, dialer: d, limit: limit}
}

// handshakeConn is a connection whose first Read has a limit.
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
	_ = c.SetReadDeadline(started.Add(c.limit)) // fails only for a closed connection, and then Read does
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
