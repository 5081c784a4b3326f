package healthcheck

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// userAgent identifies the checks in the access log of a backend.
const userAgent = "fairlead-health-check"

// Limits for reading a response body. If the check searches the body for a text, maxSearch applies.
// Otherwise one page (4 KiB) is read, so that the server sees a client that received the response.
const (
	maxSearch = 64 << 10
	maxBody   = 4 << 10
)

// Limits for the memory that a response can occupy. A backend may belong to a malicious tenant, and
// thousands of checks run at the same time. Proxies send headers of up to 8 KiB by default.
const (
	maxHeader = 16 << 10
	// http2Buffer and http2Frame are the smallest values that HTTP/2 allows (RFC 9113, sections
	// 6.5.2 and 6.9.2).
	http2Buffer = 64<<10 - 1
	http2Frame  = 16 << 10
)

// checkHTTP requests the path on a new connection. A connection that stays open would only prove
// that the backend worked in the past.
func (p *prober) checkHTTP(ctx context.Context, target model.Target) error {
	check := target.Check
	tlsConfig, err := p.tlsConfig(check)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, targetURL(target, check.Path),
		http.NoBody)
	if err != nil {
		return responseError(err.Error()) // the path of the check is invalid
	}
	request.Header.Set("User-Agent", userAgent)
	request.Host = check.Host // if empty, the host of the URL is used

	transport := transportTo(target)
	transport.DisableKeepAlives = true
	transport.TLSClientConfig = tlsConfig
	defer transport.CloseIdleConnections()
	// Unlike http.Client, this transport does not follow redirects or use a proxy.
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()

	if !check.Codes.Has(response.StatusCode) {
		return responseError(statusText(response.StatusCode))
	}
	return searchBody(response.Body, check.Body)
}

// statusText returns the name of an HTTP status code. It does not use the text that the backend sent with the code,
// because the result appears in events, which tenants can read.
func statusText(code int) string {
	return strings.TrimSpace(fmt.Sprintf("status %d %s", code, http.StatusText(code)))
}

// searchBody returns an error if the body does not contain the text. Without a text, searchBody reads the start of the
// body and ignores the content.
func searchBody(body io.Reader, text string) error {
	if text == "" {
		_, _ = io.CopyN(io.Discard, body, maxBody)
		return nil
	}
	start, err := io.ReadAll(io.LimitReader(body, maxSearch))
	switch {
	case bytes.Contains(start, []byte(text)):
		return nil
	case err != nil:
		return err
	}
	return responseError("the response body does not contain the expected text")
}

// targetURL returns the URL of a path on the target.
func targetURL(target model.Target, path string) string {
	scheme := "http://"
	if target.Check.Type == model.CheckHTTPS {
		scheme = "https://"
	}
	return scheme + target.Addr.String() + path
}

// transportTo returns a transport that connects only to the target, whatever the host of the
// request is.
func transportTo(target model.Target) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := dial(ctx, target)
			if err != nil {
				return nil, err
			}
			return &writeFirstConn{Conn: conn, written: make(chan struct{})}, nil
		},
		MaxResponseHeaderBytes: maxHeader,
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerConnection: http2Buffer, MaxReceiveBufferPerStream: http2Buffer,
			MaxReadFrameSize: http2Frame,
		},
	}
}

// writeFirstConn is a connection whose Read blocks until the first Write. net/http logs data that a server sends before a
// request, and this log cannot be turned off. Without the blocking, a backend could fill the node's logs.
type writeFirstConn struct {
	net.Conn
	once    sync.Once
	written chan struct{} // closed by the first Write or by Close
}

func (c *writeFirstConn) unblockReads() { c.once.Do(func() { close(c.written) }) }

// Read waits for the first Write.
func (c *writeFirstConn) Read(buffer []byte) (int, error) {
	<-c.written
	return c.Conn.Read(buffer)
}

// Write allows Read to continue.
func (c *writeFirstConn) Write(buffer []byte) (int, error) {
	c.unblockReads()
	return c.Conn.Write(buffer)
}

// Close ends a waiting Read.
func (c *writeFirstConn) Close() error {
	c.unblockReads()
	return c.Conn.Close()
}

// tlsConfig returns the TLS configuration of an HTTPS check. The check's Host, if set, is sent as the server name
// (SNI). Certificates are verified only if the check sets Verify.
func (p *prober) tlsConfig(check model.Check) (*tls.Config, error) {
	if check.Type != model.CheckHTTPS {
		return nil, nil
	}
	name := check.Host
	if host, _, err := net.SplitHostPort(name); err == nil {
		name = host
	}
	config := &tls.Config{ServerName: strings.Trim(name, "[]"), InsecureSkipVerify: !check.Verify}
	if check.CAs != "" {
		var err error
		config.RootCAs, err = p.caCache.pool(check.CAs)
		if err != nil {
			return nil, err
		}
	}
	return config, nil
}

// maxBundles limits the cache of parsed CA bundles. The VIPPools of a cluster rarely use more bundles at a time.
const maxBundles = 64

// caCache caches parsed certificate bundles.
type caCache struct {
	mu    sync.Mutex
	pools map[string]*x509.CertPool // by PEM text; nil for a bundle without valid certificates
}

func (a *caCache) pool(bundle string) (*x509.CertPool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	pool, cached := a.pools[bundle]
	if !cached {
		if len(a.pools) >= maxBundles || a.pools == nil {
			a.pools = map[string]*x509.CertPool{}
		}
		pool = x509.NewCertPool()
		if !pool.AppendCertsFromPEM([]byte(bundle)) {
			pool = nil
		}
		a.pools[bundle] = pool
	}
	if pool == nil {
		return nil, responseError("healthCheck.caBundle does not contain a valid certificate. Set it to the CA certificate in PEM format")
	}
	return pool, nil
}
