package relay

import (
	"bytes"
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// bufferSize is the most that is copied at once, and so the most that the relay keeps for a slow peer.
	bufferSize = 128 << 10
	// copiesInARow limits a busy connection, so that the others of its loop get their turn.
	copiesInARow = 4
)

// connection joins a client and a backend. It belongs to one loop.
type connection struct {
	client, backend side
	share           *share
	slots           int       // of the share
	active          time.Time // when bytes were last sent; at first the start
	connected       bool
	copied          int
	lasts           bool // the backend's socket has the options for a long connection
	broken, closed  bool
	waits           bool // for its next turn in the loop
}

// side is one socket of a connection. The kernel reports only changes (EPOLLET), so the side remembers them.
type side struct {
	*connection
	fd                 int
	readable, writable bool
	// exact says that a short read proves nothing: an end, an error or urgent data follows.
	exact bool
	// ended says that the peer has sent all, and told that it knows that it gets no more.
	ended, told bool
	// header and unsent wait to be sent to the peer.
	header, unsent []byte
}

// note records an event of the socket.
func (s *side) note(events uint32) {
	s.exact = s.exact || events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR|unix.EPOLLPRI) != 0
	s.readable = s.readable || s.exact || events&unix.EPOLLIN != 0
	if events&unix.EPOLLERR != 0 {
		s.broken = true
	} else if events&unix.EPOLLOUT != 0 {
		s.writable = true
	}
}

// advance copies what can be copied. more says that something is left although no event may come.
func (c *connection) advance(buffer []byte, now time.Time) (more bool) {
	if !c.connected && c.backend.writable {
		c.connected = true
		_ = setOptions(c.backend.fd, noDelay) // fails only for a broken socket
	}
	// Even a broken connection passes on what has arrived, such as an answer before a reset.
	up, down := c.copy(&c.client, &c.backend, buffer, now), c.copy(&c.backend, &c.client, buffer, now)
	if c.copied > unsentLimit {
		c.prepareToLast()
	}
	if !c.broken && !c.finished() {
		c.client.passEnd(&c.backend)
		c.backend.passEnd(&c.client)
	}
	return up || down
}

// finished reports whether both streams have ended. A side is read only when the other has nothing unsent.
func (c *connection) finished() bool {
	return c.client.ended && c.backend.ended && len(c.client.unsent)+len(c.backend.unsent) == 0
}

func (s *side) passEnd(to *side) {
	if s.ended && !to.told && len(to.unsent) == 0 {
		to.told = true
		endStream(to.fd)
	}
}

// copy copies one direction. The header shares a packet with the first bytes of the client, if they are there.
func (c *connection) copy(from, to *side, buffer []byte, now time.Time) (more bool) {
	for range copiesInARow {
		if !to.writable {
			return false
		}
		data := to.unsent
		if len(data) == 0 {
			n := copy(buffer, to.header)
			data, to.header = buffer[:n+from.receive(buffer[n:])], nil
		}
		if len(data) == 0 {
			return false
		}
		n, err := transfer(unix.SYS_SENDTO, to.fd, data)
		if c.broken = c.broken || err != nil && !errors.Is(err, unix.EAGAIN); n > 0 {
			c.active, c.copied = now, min(c.copied+n, 2*unsentLimit)
		}
		switch to.writable = n == len(data); {
		case to.writable:
			to.unsent = nil
		case len(to.unsent) > 0:
			to.unsent = data[n:]
		default:
			to.unsent = bytes.Clone(data[n:])
		}
	}
	return true
}

// receive returns the number of bytes that it has read.
func (s *side) receive(buffer []byte) int {
	if !s.readable || s.ended {
		return 0
	}
	n, err := transfer(unix.SYS_RECVFROM, s.fd, buffer)
	s.broken = s.broken || err != nil && !errors.Is(err, unix.EAGAIN)
	s.ended = err == nil && n == 0
	s.readable = n == len(buffer) || n > 0 && s.exact
	return n
}

// prepareToLast sets the options that would cost a short connection a third of its system calls.
func (c *connection) prepareToLast() {
	if !c.lasts {
		c.lasts = true
		err := errors.Join(setOptions(c.backend.fd, lasting...),
			setOptions(c.backend.fd, option{unix.SOL_SOCKET, unix.SO_RCVBUF, backendWindow}))
		c.broken = c.broken || err != nil
	}
}

// backlog returns the bytes that wait for slow peers, in the relay and in its sockets.
func (c *connection) backlog() (bytes int) {
	for _, way := range [][2]*side{{&c.client, &c.backend}, {&c.backend, &c.client}} {
		if from, to := way[0], way[1]; !to.writable {
			bytes += cap(to.unsent) + queued(from.fd, unix.SIOCINQ) + queued(to.fd, unix.SIOCOUTQ)
		}
	}
	return bytes
}
