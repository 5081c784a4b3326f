package healthcheck

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Errors that Request returns if the server accepts the connection but does not send a complete response.
var (
	ErrClosed  = errors.New("closes the connection without a response")
	ErrStalled = errors.New("accepts the connection but does not respond")
)

// Reply summarizes a server's response. It does not contain any of the bytes that the server sent.
type Reply struct {
	// Any is true if the server sent anything. Status is the HTTP status code, or 0 if the response is not HTTP/1.
	Any    bool
	Status int
}

// Request sends one HTTP GET request to the target, and reads up to 64 KiB of the response. padding is the number of
// filler bytes that it adds to the request in an extra header. For a check of type TCP it sends nothing, and waits
// briefly for a reset. For UDP it sends the payload, and a missing reply is not an error. The error is ErrClosed,
// ErrStalled, or one that Once could return.
func Request(ctx context.Context, target model.Target, padding int) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, target.Check.Timeout)
	defer cancel()

	if target.Check.Type == model.CheckUDP {
		reply, err := sendDatagram(ctx, target)
		return reply, describeFailure(ctx, target, "UDP", err)
	}

	conn, err := dial(ctx, target)
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return Reply{}, ErrClosed
	}
	if err != nil {
		return Reply{}, describeFailure(ctx, target, "TCP connect", err)
	}
	defer func() { _ = conn.Close() }()

	if target.Check.Type == model.CheckTCP {
		return Reply{}, awaitReset(conn)
	}

	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	reply, err := sendGET(conn, target, padding)
	switch {
	case err == nil:
		return reply, nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return reply, ErrStalled
	}
	return reply, ErrClosed
}

// resetWithin is how long Request waits for a reset after it has opened a plain TCP connection. Fairlead's PROXY
// protocol relay accepts every connection, and then resets those that it cannot serve. A shorter wait could miss the
// reset, and a longer one would delay every successful request.
const resetWithin = 200 * time.Millisecond

func awaitReset(conn net.Conn) error {
	_ = conn.SetReadDeadline(time.Now().Add(resetWithin)) // fails only for a closed connection
	if _, err := conn.Read(make([]byte, 1)); errors.Is(err, syscall.ECONNRESET) {
		return ErrClosed
	}
	return nil
}

func sendDatagram(ctx context.Context, target model.Target) (Reply, error) {
	conn, err := dialerFor(target).DialUDP(ctx, "udp", netip.AddrPortFrom(target.Source, 0), target.Addr)
	if err != nil {
		return Reply{}, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	_, err = conn.Write([]byte(target.Check.Payload))
	if err == nil {
		_, err = conn.Read(make([]byte, maxReply))
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return Reply{}, nil
	}
	return Reply{Any: err == nil}, err
}

// sendGET sends an HTTP GET request and reads the response. A response that is not HTTP also counts as a reply, because
// the port may speak another protocol, or require a client certificate.
func sendGET(conn net.Conn, target model.Target, padding int) (Reply, error) {
	tracked := &readTrackingConn{Conn: conn}
	conn = tracked
	if target.Check.Type == model.CheckHTTPS {
		// tlsConfig can only fail for a CA bundle, and none is passed here.
		config, _ := new(prober).tlsConfig(model.Check{Type: model.CheckHTTPS, Host: target.Check.Host})
		conn = tls.Client(conn, config)
	}

	_, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: fairlead-test\r\nConnection: close\r\nX-Padding: x%s\r\n\r\n",
		cmp.Or(target.Check.Path, "/"), cmp.Or(target.Check.Host, target.Addr.String()), strings.Repeat("x", padding))
	var response *http.Response
	if err == nil {
		//nolint:bodyclose // the caller closes the connection; closing the body would read a stream to its end
		response, err = http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxHeader+maxSearch)), nil)
	}
	if err != nil {
		silentInTLS := target.Check.Type == model.CheckHTTPS && errors.Is(err, os.ErrDeadlineExceeded)
		if tracked.gotBytes && !silentInTLS {
			return Reply{Any: true}, nil
		}
		return Reply{}, err
	}

	// Read the body only if its length is known. Otherwise it may be an endless stream.
	if response.ContentLength > 0 {
		_, err = io.CopyN(io.Discard, response.Body, min(response.ContentLength, maxSearch))
	}
	return Reply{Any: true, Status: response.StatusCode}, err
}

// readTrackingConn remembers whether the peer has sent anything.
type readTrackingConn struct {
	net.Conn
	gotBytes bool
}

func (c *readTrackingConn) Read(buffer []byte) (int, error) {
	n, err := c.Conn.Read(buffer)
	c.gotBytes = c.gotBytes || n > 0
	return n, err
}
