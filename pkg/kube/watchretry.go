package kube

import (
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
)

// watchRetryBackoff is how long a watch waits before it tries to connect to an unreachable API
// server again: 0.5 s at first, later between 3 and 6 s. Reflectors of client-go would wait for up
// to a minute (reflector.go, defaultBackoffMax and its jitter).
var watchRetryBackoff = wait.Backoff{
	Duration: 500 * time.Millisecond, Factor: 2, Cap: 3 * time.Second, Steps: 10, Jitter: 1,
}

// RetryWatches makes watches wait for an unreachable API server instead of failing. Informers are
// then up to date soon after an outage, however long it lasted. Without current informers,
// speakers would not notice a node that died during the outage, and would keep a VIP that was
// deleted. All other requests fail as usual. After a restore of etcd, informers list again.
func RetryWatches(config *rest.Config) *rest.Config {
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return &retryTransport{next: NoticeRestores(next), backoff: watchRetryBackoff}
	})
	return config
}

// retryTransport is the HTTP transport of RetryWatches.
type retryTransport struct {
	next         http.RoundTripper
	backoff      wait.Backoff
	disconnected atomic.Bool // whether the outage has been logged
}

func (p *retryTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	started := time.Now()
	response, err := p.next.RoundTrip(request)
	if !isWatch(request) {
		return response, err
	}

	ctx := request.Context()
	for backoff := p.backoff; err != nil && isConnectionError(err); {
		if !p.disconnected.Swap(true) {
			klog.FromContext(ctx).Info("API server is unreachable, watches will retry", "host",
				request.URL.Host, "err", err)
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(backoff.Step() - time.Since(started)):
			// Subtract the duration of the failed attempt, so that a timeout is not followed by a full backoff.
		}
		started = time.Now()
		response, err = p.next.RoundTrip(request)
	}
	if err != nil {
		return nil, err
	}

	if p.disconnected.Swap(false) {
		klog.FromContext(ctx).Info("API server is reachable again, watches continue", "host",
			request.URL.Host)
	}
	response.Body = resumableBody{response.Body}
	return response, nil
}

// WrappedRoundTripper implements client-go's RoundTripperWrapper, so that client-go can close idle connections.
func (p *retryTransport) WrappedRoundTripper() http.RoundTripper { return p.next }

// resumableBody turns a lost connection into a normal end of the watch (io.EOF), so that the informer resumes from its
// last resource version. After an error, the informers of all nodes would list all objects again.
type resumableBody struct{ io.ReadCloser }

func (b resumableBody) Read(data []byte) (int, error) {
	n, err := b.ReadCloser.Read(data)
	if err != nil && isConnectionError(err) {
		return n, io.EOF
	}
	return n, err
}

// RepeatRequests returns a config whose clients send a request again if its connection is lost, up to three times in
// total. The API server may have processed the first attempt, so every write of the program must be idempotent.
func RepeatRequests(config *rest.Config) *rest.Config {
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return repeatTransport{next} })
	return config
}

// repeatTransport is the HTTP transport of RepeatRequests.
type repeatTransport struct{ next http.RoundTripper }

func (t repeatTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(request)
	for range 2 {
		op, failed := errors.AsType[*net.OpError](err)
		unreachable := failed && op.Op == "dial"
		lostConnection := err != nil && !unreachable && isConnectionError(err)
		if !lostConnection || request.Context().Err() != nil {
			break
		}
		again := request.Clone(request.Context())
		if request.GetBody != nil {
			again.Body, _ = request.GetBody() // cannot fail, because client-go keeps the body in memory
		}
		response, err = t.next.RoundTrip(again)
	}
	return response, err
}

func isWatch(request *http.Request) bool { return request.URL.Query().Get("watch") != "" }

// isConnectionError reports whether an error comes from the network and not from the API server.
func isConnectionError(err error) bool {
	if _, fromSocket := errors.AsType[*net.OpError](err); fromSocket {
		return true
	}
	return utilnet.IsProbableEOF(err) || utilnet.IsTimeout(err) || utilnet.IsHTTP2ConnectionLost(err)
}
