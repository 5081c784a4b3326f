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
	// sweepInterval is how often an epollLoop checks all its connections for timeouts and buffered data. A shorter
	// interval costs CPU with many connections, and a longer one enforces the limits late.
	sweepInterval = time.Second
	// connectTimeout is how long the relay waits for a backend to accept a connection. It covers three retransmissions
	// of the SYN. A shorter timeout would turn packet loss into resets, and a longer one would keep clients waiting.
	connectTimeout = 10 * time.Second
	// stallTimeout is how long a client or backend may stop reading before its connection is reset. It applies only
	// while the Service uses more than its share of the relay's memory.
	stallTimeout = 5 * time.Second
	// discardTimeout is how long a client or backend may keep sending without reading, after the other end has
	// disconnected. The connection is then reset.
	discardTimeout = 10 * time.Second
	// ackPollInterval is how often an epollLoop checks whether the last data of a finished connection is acknowledged.
	// It has to poll, because an acknowledgement does not cause an epoll event. After a second without progress, only
	// sweep checks the connection.
	ackPollInterval = 10 * time.Millisecond
	// acceptPause is the delay after accept fails because file descriptors or memory have run out. It prevents a busy
	// loop.
	acceptPause = 10 * time.Millisecond
)

// epollLoop serves many connections with epoll, in one goroutine and with one shared buffer. So an idle connection
// costs little more than its sockets.
type epollLoop struct {
	*Relay
	epollFD          int
	socketsByFD      map[int32]*peerSocket // by descriptor
	readyConns       []*connection         // connections that have events or data to process
	connsAwaitingAck []*connection         // connections that wait for their last data to be acknowledged
	buffer           []byte
	now              time.Time
}

// runLoop serves until the context ends, and then ends its connections. It uses epoll and raw system calls: with
// package net and splice, the relay handles a third fewer new connections than HAProxy, and needs six file descriptors
// for each.
func (r *Relay) runLoop(ctx context.Context) error {
	l := &epollLoop{Relay: r, socketsByFD: map[int32]*peerSocket{}, buffer: make([]byte, bufferSize)}
	file, err := l.openEpoll()
	if err != nil {
		return fmt.Errorf("wait for clients: %w", err)
	}
	defer func() { _ = file.Close() }()

	raw, err := file.SyscallConn()
	events := make([]unix.EpollEvent, 256)
	nextSweep := time.Now().Add(sweepInterval)
	for err == nil && ctx.Err() == nil {
		next := nextSweep
		_ = file.SetReadDeadline(next) // openEpoll has checked that the file supports deadlines
		err = raw.Read(func(fd uintptr) (due bool) {
			for l.now = time.Now(); l.now.Before(next); l.now = time.Now() {
				happened := pollEvents(fd, events)
				if len(happened)+len(l.readyConns) == 0 {
					return false // park the goroutine until the epoll descriptor is readable
				}
				l.handleEvents(happened)
				if len(l.connsAwaitingAck) > 0 && next.Sub(l.now) > ackPollInterval {
					next = l.now.Add(ackPollInterval)
					_ = file.SetReadDeadline(next)
				}
			}
			return true
		})
		if errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil
		}

		l.queueConnsAwaitingAck()
		if !time.Now().Before(nextSweep) {
			l.checkTimeoutsAndMemory()
			nextSweep = time.Now().Add(sweepInterval)
		}
	}

	for _, s := range l.socketsByFD {
		l.closeFinished(s.connection)
	}
	return err
}

func (l *epollLoop) openEpoll() (file *os.File, err error) {
	l.epollFD, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	err = unix.SetNonblock(l.epollFD, true)
	l.listenersMu.RLock()
	defer l.listenersMu.RUnlock()
	for fd := range l.listeners {
		err = errors.Join(err, l.watch(fd, unix.EPOLLIN))
	}
	file = os.NewFile(uintptr(l.epollFD), "epoll")
	err = errors.Join(err, file.SetReadDeadline(time.Time{}))
	if err != nil {
		_ = file.Close()
	}
	return file, err
}

func (l *epollLoop) watch(fd int, events uint32) error {
	return unix.EpollCtl(l.epollFD, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)})
}

// handleEvents serves the connections that have events. It accepts new clients last, because they may get the
// descriptors of connections that have just ended.
func (l *epollLoop) handleEvents(events []unix.EpollEvent) {
	listeners := make([]int, 0, 2)
	for _, event := range events {
		if s := l.socketsByFD[event.Fd]; s != nil {
			s.recordEvents(event.Events)
			l.enqueue(s.connection)
		} else {
			listeners = append(listeners, int(event.Fd))
		}
	}

	turn := l.readyConns
	// Reusing the slice's array while the loop below reads it is safe. Each iteration appends at most one connection,
	// so it never overwrites an element that has not been read yet.
	l.readyConns = l.readyConns[:0]
	for _, c := range turn {
		c.isQueued = false
		if c.closed {
			continue
		}

		more := c.copyAvailable(l.buffer, l.now)
		copied := c.isCopyDone()
		switch {
		case copied && c.isDelivered():
			l.closeFinished(c)
		case more:
			l.enqueue(c)
		case copied && l.now.Sub(c.lastActive) < sweepInterval:
			l.connsAwaitingAck = append(l.connsAwaitingAck, c)
		}
	}
	clear(turn[len(l.readyConns):])

	for _, fd := range listeners {
		l.acceptClients(fd, 1+len(turn)/4)
	}
}

func (l *epollLoop) enqueue(c *connection) {
	if !c.isQueued {
		c.isQueued = true
		l.readyConns = append(l.readyConns, c)
	}
}

// queueConnsAwaitingAck queues the connections that wait for their last acknowledgement, so that handleEvents checks them again.
func (l *epollLoop) queueConnsAwaitingAck() {
	for _, c := range l.connsAwaitingAck {
		l.enqueue(c)
	}
	l.connsAwaitingAck = nil
}

// acceptClients accepts clients up to a limit. If more clients are waiting, epoll reports the listener again.
func (l *epollLoop) acceptClients(listener, limit int) {
	l.listenersMu.RLock()
	defer l.listenersMu.RUnlock()
	version := l.listeners[listener]
	if version == 0 { // the port is closed
		return
	}

	for range limit {
		fd, client, err := accept(listener)
		switch {
		case err == nil:
			l.connectBackend(fd, client, version)
		case errors.Is(err, unix.EAGAIN):
			return
		case !errors.Is(err, unix.ECONNABORTED):
			time.Sleep(acceptPause)
			return
		}
	}
}

// connectBackend opens a connection to the VIP and port that the client asked for, where IPVS chooses a backend. If
// that is not possible, it resets the client's connection.
func (l *epollLoop) connectBackend(fd int, client netip.AddrPort, version model.ProxyProtocol) {
	frontend, err := l.originalDestination(fd, client.Addr().Is4())
	if err != nil {
		closeWithReset(fd)
		return
	}

	c := &connection{service: l.limiter.admitConnection(frontend), memorySlots: 1, lastActive: l.now}
	if c.service == nil {
		closeWithReset(fd)
		return
	}

	c.client = peerSocket{connection: c, fd: fd}
	c.backend = peerSocket{connection: c}
	c.backend.proxyHeader, err = proxyproto.HeaderProxyFromAddrs(byte(version), net.TCPAddrFromAddrPort(client),
		net.TCPAddrFromAddrPort(frontend)).Format()
	if err == nil {
		c.backend.fd, err = dial(frontend)
	}
	if err != nil {
		closeWithReset(fd)
		l.limiter.release(c.service, c.memorySlots, Exhausted)
		return
	}

	const changes = unix.EPOLLIN | unix.EPOLLOUT | unix.EPOLLRDHUP | unix.EPOLLPRI | unix.EPOLLET
	l.socketsByFD[int32(fd)] = &c.client
	l.socketsByFD[int32(c.backend.fd)] = &c.backend
	if errors.Join(l.watch(fd, changes), l.watch(c.backend.fd, changes)) != nil {
		l.close(c, Exhausted)
	}
}

// closeFinished closes a connection that has finished, or that is still open at shutdown. It counts a failure only if the backend
// rejected the connection.
func (l *epollLoop) closeFinished(c *connection) {
	if !c.connected && c.backend.mustReadUntilEOF {
		l.close(c, NoBackend)
	} else {
		l.close(c, "")
	}
}

func (l *epollLoop) close(c *connection, failure Failure) {
	inOrder := [2]bool{c.client.closesGracefully(&c.backend), c.backend.closesGracefully(&c.client)}
	for i, s := range []*peerSocket{&c.client, &c.backend} {
		delete(l.socketsByFD, int32(s.fd))
		if inOrder[i] && failure == "" {
			closeSocket(s.fd)
		} else {
			closeWithReset(s.fd)
		}
	}
	c.closed = true
	l.limiter.release(c.service, c.memorySlots, failure)
}

// checkTimeoutsAndMemory resets connections that have timed out. It also adds the data that is buffered for slow receivers to the memory
// usage of their Service, which is limited to a fair share of the relay's capacity.
func (l *epollLoop) checkTimeoutsAndMemory() {
	l.now = time.Now()
	for _, s := range l.socketsByFD {
		c := s.connection
		if s != &c.client {
			continue
		}

		backlog := c.bufferedBytes()
		if backlog < c.lastBufferedBytes {
			c.lastActive = l.now
		}
		silent := l.now.Sub(c.lastActive)
		slots := 1 + backlog/slotSize
		exceeds := (slots > 1 || c.memorySlots > 1) && l.limiter.chargeMemory(c.service, slots-c.memorySlots)
		c.memorySlots = slots
		c.lastBufferedBytes = backlog

		switch {
		case !c.connected && silent > connectTimeout:
			l.close(c, NoBackend)
		case exceeds && slots > 1 && silent > stallTimeout:
			l.close(c, Stalled)
		case c.sendsToClosedPeer() && silent > discardTimeout:
			l.close(c, Stalled)
		case c.isCopyDone():
			l.enqueue(c)
		default:
			c.setLongLivedOptions()
		}
	}
}
