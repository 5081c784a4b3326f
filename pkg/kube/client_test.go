package kube

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/rest"
)

// controlPlane is an API server behind a proxy. After a call of die, its connections stay open but drop all data.
type controlPlane struct {
	config              *rest.Config
	deaths              atomic.Int32
	deadOnArrival       atomic.Int32 // how many of the next connections lead to a dead server
	dials, lists, watch atomic.Int32
	beforeAnswer        func()        // called before each response, except for watches
	lostWrite           chan struct{} // signals that a client has written to a dead server
}

func newControlPlane(t *testing.T, beforeAnswer func()) *controlPlane {
	c := &controlPlane{beforeAnswer: beforeAnswer, lostWrite: make(chan struct{}, 1)}
	server := httptest.NewUnstartedServer(http.HandlerFunc(c.serve))
	server.EnableHTTP2 = true
	server.StartTLS()
	server.TLS.NextProtos = []string{"h2", "http/1.1"}
	t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
	c.config = &rest.Config{
		Host: server.URL, QPS: -1, TLSClientConfig: rest.TLSClientConfig{Insecure: true},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			c.dials.Add(1)
			conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
			born := c.deaths.Load()
			if c.deadOnArrival.Add(-1) >= 0 {
				born--
			}
			return mortalConn{conn, func() bool { return c.deaths.Load() != born }, c.lostWrite}, err
		},
	}
	return c
}

func (c *controlPlane) serve(w http.ResponseWriter, r *http.Request) {
	const lease = `{"kind":"Lease","apiVersion":"coordination.k8s.io/v1","metadata":{"resourceVersion":"7"%s}}`
	w.Header().Set("Content-Type", "application/json")
	query := r.URL.Query()
	switch {
	case query.Get("watch") == "":
		c.beforeAnswer()
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, lease, fmt.Sprintf(`,"name":%q`, body))
		return
	case query.Get("sendInitialEvents") == "true":
		c.lists.Add(1)
		fmt.Fprintf(w, `{"type":"BOOKMARK","object":`+lease+"}\n", `,"annotations":{"k8s.io/initial-events-end":"true"}`)
	}
	w.(http.Flusher).Flush()
	c.watch.Add(1)
	<-r.Context().Done()
}

// mortalConn drops the bytes of both directions after its server has died.
type mortalConn struct {
	net.Conn
	dead      func() bool
	lostWrite chan<- struct{}
}

func (c mortalConn) Write(data []byte) (int, error) {
	if c.dead() {
		select {
		case c.lostWrite <- struct{}{}:
		default:
		}
		return len(data), nil
	}
	return c.Conn.Write(data)
}

func (c mortalConn) Read(data []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(data); err != nil || !c.dead() {
			return n, err
		}
	}
}

// watchLeases starts an informer, and returns when the API server has a watch.
func (c *controlPlane) watchLeases(t *testing.T, newClients func(*rest.Config) (*Clients, error)) *Clients {
	clients, err := newClients(RetryWatches(c.config))
	if err != nil {
		t.Fatal(err)
	}
	factory := informers.NewSharedInformerFactory(clients.Core, 0)
	factory.Coordination().V1().Leases().Informer()
	factory.Start(t.Context().Done())
	t.Cleanup(factory.Shutdown)
	factory.WaitForCacheSync(t.Context().Done())
	return clients
}

func (c *controlPlane) awaitWatches(t *testing.T, count int32) {
	t.Helper()
	// Without the pings of this package, client-go would take 45 s.
	err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, 40*time.Second, true,
		func(context.Context) (bool, error) { return c.watch.Load() >= count, nil })
	if err != nil {
		t.Fatalf("the API server got %d watches, want %d", c.watch.Load(), count)
	}
}

func TestAWatchLeavesASilentServerWithoutAList(t *testing.T) {
	t.Parallel()
	for name, newClients := range map[string]func(*rest.Config) (*Clients, error){"all": NewClients, "leases": NewLeaseClients} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newControlPlane(t, func() {})
			c.watchLeases(t, newClients)
			c.awaitWatches(t, 1)
			c.deadOnArrival.Store(1)
			c.deaths.Add(1)
			c.awaitWatches(t, 2)
			if lists := c.lists.Load(); lists != 1 {
				t.Errorf("the informer listed %d times, want once", lists)
			}
		})
	}
}

func TestASlowServerKeepsItsConnection(t *testing.T) {
	t.Parallel()
	c := newControlPlane(t, func() { time.Sleep(SilenceLimit + 2*time.Second) })
	clients := c.watchLeases(t, NewClients)
	dials := c.dials.Load()
	if _, err := clients.Core.CoordinationV1().Leases("a").Get(t.Context(), "b", metav1.GetOptions{}); err != nil {
		t.Fatal(err)
	}
	if more, lists := c.dials.Load()-dials, c.lists.Load(); more != 0 || lists != 1 {
		t.Errorf("%d more connections and %d lists, want none and one", more, lists)
	}
}

func TestARepeatedWriteReachesAnotherServer(t *testing.T) {
	t.Parallel()
	c := newControlPlane(t, func() {})
	clients := c.watchLeases(t, func(config *rest.Config) (*Clients, error) { return NewClients(RepeatRequests(config)) })
	c.deaths.Add(1)
	got, err := clients.Core.CoordinationV1().Leases("a").Patch(t.Context(), "b", types.MergePatchType, []byte("{}"), metav1.PatchOptions{})
	if err != nil || got.Name != "{}" {
		t.Errorf("the server got the patch %q, error %v", got.Name, err)
	}
}

// A takeover of many VIPs leaves up to 25 idle connections. A holder has only three seconds to renew, which is too
// short to try each dead connection in turn.
func TestOneLostRenewalEndsAllIdleConnections(t *testing.T) {
	t.Parallel()
	const idleConnections = 5
	// The server answers when all requests have arrived, so each has a connection of its own, and no handshake is pending.
	var arrived atomic.Int32
	waiting, answerAll := context.WithCancel(t.Context())
	defer answerAll()
	c := newControlPlane(t, func() {
		if arrived.Add(1) == idleConnections {
			answerAll()
		}
		<-waiting.Done()
	})
	clients, err := NewLeaseClients(RetryWatches(c.config))
	if err != nil {
		t.Fatal(err)
	}
	get := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		_, err := clients.Core.CoordinationV1().Leases("a").Get(ctx, "b", metav1.GetOptions{})
		return err
	}
	var requests sync.WaitGroup
	for range idleConnections {
		requests.Go(func() {
			for os.IsTimeout(get(t.Context())) && waiting.Err() == nil { // on a busy machine a handshake may time out
				t.Log("repeating a request")
			}
		})
	}
	requests.Wait()
	c.deaths.Add(1)
	renewal, giveUp := context.WithCancel(t.Context())
	go func() {
		<-c.lostWrite
		giveUp()
	}()
	if get(renewal) == nil {
		t.Fatal("a dead server answered")
	}
	dials := c.dials.Load()
	err = get(t.Context())
	if c.dials.Load() == dials {
		t.Errorf("the next request used an idle connection to the dead server: %v", err)
	}
}

func TestAnUnansweredDialGetsAParallelAttempt(t *testing.T) {
	t.Parallel()
	var attempts atomic.Int32
	living, _ := net.Pipe()
	d := &dialer{dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		if attempts.Add(1) == 1 { // the service proxy chose the dead endpoint
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return living, nil
	}}
	if conn, err := d.DialContext(t.Context(), "tcp", "kubernetes:443"); conn != living {
		t.Errorf("got %v after %d attempts, error %v", conn, attempts.Load(), err)
	}
}
