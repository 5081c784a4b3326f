// Package proxyproto is the PROXY protocol relay, which tells backends the source IP of a client in a header of
// version 1 or 2. IPVS cannot write such a header. nftables sends the clients of some frontends to the relay. The
// relay connects to the same VIP and port, so IPVS chooses the backend. Then it writes the header, and copies both
// streams.
//
// The relay is a process of its own, without configuration and without privileges. It does not know the backends. A
// Watcher in the speaker finds the relays of its node, tells them the Service of each frontend, and gets their
// counters. A relay works without a speaker, too.
//
// The package changes no kernel state. It does not promise that a connection outlives the relay or a move of
// the VIP.
package proxyproto

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// maxLoops limits the number of epoll loops. More loops would waste CPU, because each new connection wakes all of
	// them.
	maxLoops = 4
	// spareFiles is the number of file descriptors that are reserved for other purposes than relayed connections.
	spareFiles = 64
	// handshakeGrace is how long a stopping relay keeps listening after a new relay has taken over. Closing the ports
	// earlier would reset the clients that are in the middle of a TCP handshake with the old relay.
	handshakeGrace = time.Second
	// vipMoveTime is how long a stopping relay keeps running after successorTimeout has passed without a new relay, so
	// that the speaker can move the VIPs to another node. If it is too short, new connections fail during the move. If
	// it is too long, the pod terminates late.
	vipMoveTime = 4 * time.Second
)

// Config configures a relay.
type Config struct {
	// MaxConnections limits the connections of all Services together. The relay divides this capacity fairly among the
	// Services (see fairShareLimiter).
	MaxConnections int
	// DrainTimeout is how long a stopping relay waits for its open connections to finish.
	DrainTimeout time.Duration
}

// Relay accepts client connections on a node, and forwards them to backends with a PROXY protocol header.
type Relay struct {
	config         Config
	control        controlSockets
	listeners      map[int]model.ProxyProtocol // by descriptor
	limiter        *fairShareLimiter
	maxConnections int64 // the most connections that fit within the process's limit of open files
	// originalDestination returns the address and port that the client of a socket asked for.
	originalDestination func(fd int, is4 bool) (netip.AddrPort, error)

	// listenersMu protects listeners. closeListeners takes the write lock, so that no loop accepts on a closed descriptor.
	listenersMu       sync.RWMutex
	stopping          atomic.Bool
	hasSuccessor      atomic.Bool // another relay takes the new connections
	connectedSpeakers atomic.Int32
}

// Listen opens the ports of the relay. It fails if another program has one of them.
func Listen(config Config) (*Relay, error) {
	if user := os.Geteuid(); user != model.RelayUser {
		return nil, fmt.Errorf("the relay is running as user %d, but Fairlead's nftables rules expect user %d. Start it as that "+
			"user, or as root", user, model.RelayUser)
	}
	return listen(config, nodeControlSockets, map[model.ProxyProtocol]uint16{1: model.RelayPortV1, 2: model.RelayPortV2})
}

func listen(config Config, control controlSockets, ports map[model.ProxyProtocol]uint16) (*Relay, error) {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return nil, fmt.Errorf("read the limit of open files: %w", err)
	}

	maxOpen := int64(min(uint64(config.MaxConnections), (max(files.Cur, spareFiles)-spareFiles)/2))
	r := &Relay{
		config: config, control: control, listeners: map[int]model.ProxyProtocol{}, limiter: newFairShareLimiter(config.MaxConnections, maxOpen),
		maxConnections: maxOpen, originalDestination: originalDestination,
	}

	for version, port := range ports {
		fd, err := listenOn(port)
		if errors.Is(err, unix.EADDRINUSE) {
			err = fmt.Errorf("%w. Another program is using the port. Find it with ss -ltnp sport %d, and move it to a different "+
				"port", err, port)
		}
		if err != nil {
			r.closeListeners()
			return nil, fmt.Errorf("listen on TCP port %d: %w", port, err)
		}
		r.listeners[fd] = version
	}
	return r, nil
}

// Run relays connections until the context ends. It then waits for the open connections to finish, for at most
// Config.DrainTimeout.
func (r *Relay) Run(ctx context.Context) error {
	defer r.closeListeners()
	logger := klog.FromContext(ctx)
	control, err := r.control.listen()
	if err != nil {
		return err
	}

	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	group, working := errgroup.WithContext(working)
	for range min(runtime.GOMAXPROCS(0), maxLoops) {
		group.Go(func() error { return r.runLoop(working) })
	}
	group.Go(func() error {
		r.serveSpeakers(working, control)
		return nil
	})

	logger.Info("Starting the relay", "maxConnections", r.maxConnections)
	select {
	case <-ctx.Done():
		logger.Info("Stopping after the open connections have "+
			"closed", "connections", r.limiter.openConnections(), "within", r.config.DrainTimeout)
		r.drain(working)
		logger.Info("Stopped", "connectionsCut", r.limiter.openConnections())
	case <-working.Done():
	}

	stop()
	return group.Wait()
}

// drain waits until the stopping relay has no connections and is no longer needed, or until Config.DrainTimeout. If no
// new relay takes over, this one keeps accepting connections until it exits, and gives the speaker time to move the
// VIPs.
func (r *Relay) drain(ctx context.Context) {
	r.stopping.Store(true)
	ctx, cancel := context.WithTimeout(ctx, r.config.DrainTimeout)
	defer cancel()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()

	began := time.Now()
	lastNeeded := began
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		if !r.hasSuccessor.Load() {
			lastNeeded = time.Now()
		}
		replaced := time.Since(lastNeeded) > handshakeGrace
		if replaced {
			r.closeListeners()
		}

		waited := time.Since(began)
		if r.limiter.openConnections() != 0 {
			continue
		}
		noSpeaker := waited > handshakeGrace && r.connectedSpeakers.Load() == 0
		if replaced || waited > successorTimeout+vipMoveTime || noSpeaker {
			return
		}
	}
}

func (r *Relay) closeListeners() {
	r.listenersMu.Lock()
	defer r.listenersMu.Unlock()
	for fd := range r.listeners {
		closeSocket(fd)
	}
	clear(r.listeners)
}

func (r *Relay) isListening() bool {
	r.listenersMu.RLock()
	defer r.listenersMu.RUnlock()
	return len(r.listeners) > 0
}
