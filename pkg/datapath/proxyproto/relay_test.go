package proxyproto

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

const patience = time.Minute

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v until %s", patience, what)
		}
	}
}

// host runs relays on the loopback interface. It does not use conntrack: a client that connects to 127.0.0.N is relayed
// to the backend at that address.
type host struct {
	*testing.T
	control  controlSockets
	ports    map[model.ProxyProtocol]uint16
	backends [3]*net.TCPListener // listening on 127.0.0.1 to 127.0.0.3
}

func newHost(t *testing.T) *host {
	t.Parallel()
	user := uint32(os.Geteuid())
	h := &host{T: t, control: controlSockets{"@" + rand.Text() + "/", user, user}, ports: map[model.ProxyProtocol]uint16{1: 0, 2: 0}}
	for i := range h.backends {
		h.backends[i] = must(net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, byte(i+1))}))
		t.Cleanup(func() { h.backends[i].Close() })
	}
	return h
}

func (h *host) frontend(i int) netip.AddrPort {
	return netip.MustParseAddrPort(h.backends[i].Addr().String())
}

// start runs a relay. stop has the effect of SIGTERM, and ended is closed when the relay has exited.
func (h *host) start(config Config) (r *Relay, stop func(), ended chan struct{}) {
	r, ended = must(listen(config, h.control, h.ports)), make(chan struct{})
	for fd, header := range r.listeners {
		h.ports[header] = localOf(fd).Port()
	}
	r.originalDestination = func(fd int, _ bool) (netip.AddrPort, error) {
		return h.frontend(int(localOf(fd).Addr().As4()[3]) - 1), nil
	}
	ctx, stop := context.WithCancel(h.Context())
	go func() {
		defer close(ended)
		if err := r.Run(ctx); err != nil {
			h.Error(err)
		}
	}()
	h.Cleanup(func() { <-ended })
	return r, stop, ended
}

func localOf(fd int) netip.AddrPort {
	if a, ok := must(unix.Getsockname(fd)).(*unix.SockaddrInet6); ok {
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	a := must(unix.Getsockname(fd)).(*unix.SockaddrInet4)
	return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
}

func (h *host) dial(i int, version model.ProxyProtocol) (*net.TCPConn, error) {
	conn, err := net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(netip.AddrPortFrom(h.frontend(i).Addr(), h.ports[version])))
	if err == nil {
		h.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(patience))
	}
	return conn, err
}

// backend is the backend's end of a connection, after the PROXY protocol header was read.
type backend struct {
	*net.TCPConn
	stream *bufio.Reader
}

// connect opens a connection through the relay, and checks its header.
func (h *host) connect(i int, version model.ProxyProtocol) (*net.TCPConn, backend) {
	h.Helper()
	client := must(h.dial(i, version))
	h.backends[i].SetDeadline(time.Now().Add(patience))
	b := backend{TCPConn: must(h.backends[i].AcceptTCP())}
	h.Cleanup(func() { b.Close() })
	b.SetDeadline(time.Now().Add(patience))
	b.stream = bufio.NewReader(b.TCPConn)
	header := must(proxyproto.Read(b.stream))
	if got, want := fmt.Sprint(header.Version, header.SourceAddr, header.DestinationAddr),
		fmt.Sprint(version, client.LocalAddr(), h.frontend(i)); got != want {
		h.Fatalf("the header says %s, want %s", got, want)
	}
	return client, b
}

func (h *host) wantReset(conn io.Reader, err error) {
	h.Helper()
	if err == nil {
		_, err = io.Copy(io.Discard, conn)
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		h.Fatalf("the connection ends with %v, want a reset", err)
	}
}

// watch runs a Watcher in which the first two frontends belong to the same Service.
func (h *host) watch() *Watcher {
	w := NewWatcher("test", func() {})
	w.control = h.control
	var work sync.WaitGroup
	work.Go(func() { w.Run(h.Context()) })
	h.Cleanup(work.Wait)
	w.SetServices(model.RelayServices{h.frontend(0): "a/greedy", h.frontend(1): "a/greedy", h.frontend(2): "b/modest"})
	return w
}

func (r *Relay) knowsServices() bool {
	r.limiter.mu.Lock()
	defer r.limiter.mu.Unlock()
	return len(r.limiter.servicesBySpeaker) > 0
}

func TestBothStreamsArriveWholeBehindTheHeader(t *testing.T) {
	h := newHost(t)
	h.start(Config{MaxConnections: 10_000})
	for _, version := range []model.ProxyProtocol{1, 2} {
		client, backend := h.connect(0, version) // the server may speak first
		up, down := make([]byte, 3<<20), make([]byte, 5<<20)
		rand.Read(up)
		rand.Read(down)
		// A PROXY protocol header from the client must be forwarded as ordinary data.
		up = append([]byte("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"), up...)
		go func() { client.Write(up); client.CloseWrite() }()
		if got := must(io.ReadAll(backend.stream)); !bytes.Equal(got, up) {
			t.Fatalf("the backend got %d bytes that differ from the client's %d", len(got), len(up))
		}
		go func() { backend.Write(down); backend.Close() }() // the client has already sent its FIN
		if got := must(io.ReadAll(client)); !bytes.Equal(got, down) {
			t.Fatalf("the client got %d bytes that differ from the backend's %d", len(got), len(down))
		}
	}
}

func TestAResetStaysAReset(t *testing.T) {
	h := newHost(t)
	r, _, _ := h.start(Config{MaxConnections: 100})
	client, backend := h.connect(0, 1)
	backend.SetLinger(0)
	backend.Close()
	h.wantReset(client, nil)
	client, backend = h.connect(0, 1)
	client.SetLinger(0)
	client.Close()
	h.wantReset(backend.stream, nil)
	eventually(t, "the relay has no connection", func() bool { return r.limiter.openConnections() == 0 })
}

func TestOnlyADNATedPortIsAFrontend(t *testing.T) {
	h := newHost(t)
	client := must(net.Dial("tcp", h.frontend(0).String()))
	defer client.Close()
	file := must(must(h.backends[0].AcceptTCP()).File())
	defer file.Close()
	if frontend, err := originalDestination(int(file.Fd()), true); err == nil {
		t.Errorf("the relay would connect to %s for a client of its own port", frontend)
	}
}

func TestAServiceLeavesRoomForOthers(t *testing.T) {
	h := newHost(t)
	r, _, _ := h.start(Config{MaxConnections: 8})
	w := h.watch()
	eventually(t, "the relay knows the Services", r.knowsServices)
	var client *net.TCPConn
	for i := range 4 {
		client, _ = h.connect(i%2, 2)
	}
	h.wantReset(h.dial(0, 2))
	h.wantReset(h.dial(1, 1))
	h.connect(2, 2)
	want := map[string]Counts{
		"a/greedy": {Open: 4, Accepted: 6, Failed: map[Failure]int64{OverLimit: 2}}, "b/modest": {Open: 1, Accepted: 1},
	}
	eventually(t, fmt.Sprint("the counts are ", want), func() bool { return fmt.Sprint(w.Counts()) == fmt.Sprint(want) })
	client.SetLinger(0)
	client.Close()
	eventually(t, "the connection has ended", func() bool { return r.limiter.openConnections() == 4 })
	h.connect(0, 2)
}

func TestDescriptorsAreSharedApartFromMemory(t *testing.T) {
	s, frontend := newFairShareLimiter(1000, 4), netip.MustParseAddrPort("192.0.2.1:80")
	own := s.admitConnection(frontend)
	if s.chargeMemory(own, 100) || s.admitConnection(frontend) == nil || s.admitConnection(frontend) != nil {
		t.Errorf("with descriptors for 4 connections a Service has %+v, want 2 connections and room for slow ones", own)
	}
}

func TestAClientThatReadsNothingHoldsLittleAndLosesItsPlace(t *testing.T) {
	h := newHost(t)
	r, _, _ := h.start(Config{MaxConnections: 16})
	w := h.watch()
	eventually(t, "the relay knows the Services", r.knowsServices)
	idle, idleBackend := h.connect(0, 1)
	client, backend := h.connect(0, 1)
	client.SetReadBuffer(32 << 10)
	backend.SetWriteBuffer(32 << 10)
	sent, err := backend.Write(make([]byte, 32<<20))
	if !errors.Is(err, syscall.ECONNRESET) || sent > 2<<20 {
		t.Errorf("the backend has sent %d bytes, and then got %v; want 2 MiB at most with its own and the client's buffers, and a reset", sent, err)
	}
	eventually(t, "the reset is counted", func() bool { return w.Counts()["a/greedy"].Failed[Stalled] == 1 })
	fmt.Fprintln(idle, "still here")
	must(idleBackend.stream.ReadString('\n'))
}

func TestANewRelayTakesOverAndTheOldOneFinishes(t *testing.T) {
	h := newHost(t)
	w := h.watch()
	if lack := w.Problem(); lack != model.RelayMissing {
		t.Fatalf("without a relay the lack is %q", lack)
	}
	config := Config{MaxConnections: 100, DrainTimeout: patience}
	old, stopOld, oldEnded := h.start(config)
	eventually(t, "the old relay is known", func() bool { return w.Problem() == "" && old.knowsServices() })
	client, backend := h.connect(0, 1)
	stopOld()
	eventually(t, "the speaker gives up on a successor", func() bool { return w.Problem() == model.RelayStopping })
	late, lateBackend := h.connect(0, 1) // the stopping relay still accepts connections
	successor, _, _ := h.start(Config{MaxConnections: 100})
	eventually(t, "the old relay has closed its ports", func() bool {
		c, b := h.connect(2, 2)
		c.Close()
		b.Close()
		return !old.isListening()
	})
	if w.Problem() != "" || !successor.isListening() || old.limiter.openConnections() != 2 {
		t.Errorf("the lack is %q, and the old relay has %d connections; want none and 2", w.Problem(), old.limiter.openConnections())
	}
	fmt.Fprintln(client, "still here")
	must(backend.stream.ReadString('\n'))
	for _, conn := range []io.Closer{client, backend, late, lateBackend} {
		conn.Close()
	}
	<-oldEnded
	if counts := w.Counts()["a/greedy"]; w.Problem() != "" || counts.Accepted != 2 {
		t.Errorf("after the old relay the lack is %q, and the counts are %+v", w.Problem(), counts)
	}
}

func TestTheDrainTimeoutResetsTheLastConnections(t *testing.T) {
	h := newHost(t)
	_, stop, ended := h.start(Config{MaxConnections: 100, DrainTimeout: time.Millisecond})
	client, _ := h.connect(0, 1)
	w := h.watch()
	stop()
	h.wantReset(client, nil)
	<-ended
	eventually(t, "the speaker misses the relay", func() bool { return w.Problem() == model.RelayMissing })
}

func TestOnlyAnAnsweringProcessOfTheRelaysUserIsARelay(t *testing.T) {
	h := newHost(t)
	defer must(h.control.listen()).Close() // a control socket that never answers, like a frozen relay
	w := h.watch()
	h.control.relayUser++
	if lack := h.watch().Problem(); lack != model.RelayMissing {
		t.Errorf("with a process of another user the lack is %q", lack)
	}
	eventually(t, "the relay counts as frozen", func() bool { return w.Problem() == model.RelaySilent })
}

func TestAPortOfAnotherProgramIsNamed(t *testing.T) {
	h := newHost(t)
	port := h.frontend(0).Port()
	_, err := listen(Config{MaxConnections: 2}, h.control, map[model.ProxyProtocol]uint16{1: port})
	if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("ss -ltnp sport %d", port)) {
		t.Errorf("got %v", err)
	}
}
