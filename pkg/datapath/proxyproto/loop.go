package proxyproto

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/pires/go-proxyproto"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// sweepEvery is how often a loop looks at all its connections.
	sweepEvery = time.Second
	// connectTimeout covers three repetitions of the SYN.
	connectTimeout = 10 * time.Second
	// stalledAfter is how long a peer may read nothing while its Service has more than its share.
	stalledAfter = 5 * time.Second
	// inVainFor is how long a peer may read nothing while it sends to one that is gone.
	inVainFor = 10 * time.Second
	// pollEvery is how often a loop looks for the last acknowledgement of a connection, which causes no event.
	// After a silent second the sweeps look.
	pollEvery = 10 * time.Millisecond
	// acceptPause is the wait after the node had no descriptor or memory for a client.
	acceptPause = 10 * time.Millisecond
)

// loop serves connections in one goroutine, with one buffer. So an idle connection takes only its sockets.
type loop struct {
	*Relay
	epoll   int
	sides   map[int32]*side // by descriptor
	waiting []*connection   // for their next turn
	ending  []*connection   // for their last acknowledgement
	buffer  []byte
	now     time.Time
}

// runLoop serves until the context ends, and then ends its connections.
func (r *Relay) runLoop(ctx context.Context) error {
	l := &loop{Relay: r, sides: map[int32]*side{}, buffer: make([]byte, bufferSize)}
	file, err := l.open()
	if err != nil {
		return fmt.Errorf("wait for clients: %w", err)
	}
	defer func() { _ = file.Close() }()
	raw, err := file.SyscallConn()
	events := make([]unix.EpollEvent, 256)
	nextSweep := time.Now().Add(sweepEvery)
	for err == nil && ctx.Err() == nil {
		next := nextSweep
		_ = file.SetReadDeadline(next) // open has seen it work
		err = raw.Read(func(fd uintptr) (due bool) {
			for l.now = time.Now(); l.now.Before(next); l.now = time.Now() {
				happened := ready(fd, events)
				if len(happened)+len(l.waiting) == 0 {
					return false // Go's scheduler waits for the next event
				}
				l.handle(happened)
				if len(l.ending) > 0 && next.Sub(l.now) > pollEvery {
					next = l.now.Add(pollEvery)
					_ = file.SetReadDeadline(next)
				}
			}
			return true
		})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil
		}
		l.poll()
		if !time.Now().Before(nextSweep) {
			l.sweep()
			nextSweep = time.Now().Add(sweepEvery)
		}
	}
	for _, s := range l.sides {
		l.end(s.connection)
	}
	return err
}

func (l *loop) open() (file *os.File, err error) {
	l.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	err = unix.SetNonblock(l.epoll, true)
	l.ports.RLock()
	defer l.ports.RUnlock()
	for fd := range l.listeners {
		err = errors.Join(err, l.watch(fd, unix.EPOLLIN))
	}
	file = os.NewFile(uintptr(l.epoll), "epoll")
	err = errors.Join(err, file.SetReadDeadline(time.Time{}))
	if err != nil {
		_ = file.Close()
	}
	return file, err
}

func (l *loop) watch(fd int, events uint32) error {
	return unix.EpollCtl(l.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)})
}

// handle takes new clients last, because they may get the descriptors of connections that have just ended.
func (l *loop) handle(events []unix.EpollEvent) {
	listeners := make([]int, 0, 2)
	for _, event := range events {
		if s := l.sides[event.Fd]; s != nil {
			s.note(event.Events)
			l.queue(s.connection)
		} else {
			listeners = append(listeners, int(event.Fd))
		}
	}
	turn := l.waiting
	l.waiting = l.waiting[:0] // each connection of the turn adds itself at most
	for _, c := range turn {
		c.waits = false
		if c.closed {
			continue
		}
		more := c.advance(l.buffer, l.now)
		switch copied := c.copied(); {
		case copied && c.arrived():
			l.end(c)
		case more:
			l.queue(c)
		case copied && l.now.Sub(c.active) < sweepEvery:
			l.ending = append(l.ending, c)
		}
	}
	clear(turn[len(l.waiting):])
	for _, fd := range listeners {
		l.accept(fd, 1+len(turn)/4)
	}
}

func (l *loop) queue(c *connection) {
	if !c.waits {
		c.waits, l.waiting = true, append(l.waiting, c)
	}
}

// poll gives the connections that wait for their last acknowledgement a turn.
func (l *loop) poll() {
	for _, c := range l.ending {
		l.queue(c)
	}
	l.ending = nil
}

// accept takes some clients. The listener has another event if more are waiting.
func (l *loop) accept(listener, most int) {
	l.ports.RLock()
	defer l.ports.RUnlock()
	for header := l.listeners[listener]; header != 0 && most > 0; most-- {
		switch fd, client, err := accept(listener); {
		case err == nil:
			l.begin(fd, client, header)
		case errors.Is(err, unix.EAGAIN):
			return
		case !errors.Is(err, unix.ECONNABORTED):
			time.Sleep(acceptPause)
			return
		}
	}
}

// begin connects a client with its frontend, or resets it.
func (l *loop) begin(fd int, client netip.AddrPort, version model.ProxyProtocol) {
	frontend, err := l.frontendOf(fd, client.Addr().Is4())
	if err != nil {
		reset(fd)
		return
	}
	c := &connection{share: l.shares.admit(frontend), slots: 1, active: l.now}
	if c.share == nil {
		reset(fd)
		return
	}
	c.client, c.backend = side{connection: c, fd: fd}, side{connection: c}
	c.backend.header, err = proxyproto.HeaderProxyFromAddrs(byte(version), net.TCPAddrFromAddrPort(client),
		net.TCPAddrFromAddrPort(frontend)).Format()
	if err == nil {
		c.backend.fd, err = dial(frontend)
	}
	if err != nil {
		reset(fd)
		l.shares.release(c.share, c.slots, Exhausted)
		return
	}
	const changes = unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLPRI | unix.EPOLLET
	l.sides[int32(fd)], l.sides[int32(c.backend.fd)] = &c.client, &c.backend
	if errors.Join(l.watch(fd, changes), l.watch(c.backend.fd, changes)) != nil {
		l.close(c, Exhausted)
	}
}

// end closes a connection without a failure of the relay's own.
func (l *loop) end(c *connection) {
	if !c.connected && c.backend.exact {
		l.close(c, NoBackend)
	} else {
		l.close(c, "")
	}
}

func (l *loop) close(c *connection, failure Failure) {
	inOrder := [2]bool{c.client.endsInOrder(&c.backend), c.backend.endsInOrder(&c.client)}
	for i, s := range []*side{&c.client, &c.backend} {
		delete(l.sides, int32(s.fd))
		if inOrder[i] && failure == "" {
			closeSocket(s.fd)
		} else {
			reset(s.fd)
		}
	}
	c.closed = true
	l.shares.release(c.share, c.slots, failure)
}

// sweep ends connections that get no backend, and charges slow ones for their memory.
func (l *loop) sweep() {
	l.now = time.Now()
	for _, s := range l.sides {
		c := s.connection
		if s != &c.client {
			continue
		}
		backlog := c.backlog()
		if backlog < c.waiting {
			c.active = l.now
		}
		silent, slots := l.now.Sub(c.active), 1+backlog/slotSize
		exceeds := (slots > 1 || c.slots > 1) && l.shares.charge(c.share, slots-c.slots)
		c.slots, c.waiting = slots, backlog
		switch {
		case !c.connected && silent > connectTimeout:
			l.close(c, NoBackend)
		case exceeds && slots > 1 && silent > stalledAfter:
			l.close(c, Stalled)
		case c.sendsInVain() && silent > inVainFor:
			l.close(c, Stalled)
		case c.copied():
			l.queue(c)
		default:
			c.prepareToLast()
		}
	}
}
