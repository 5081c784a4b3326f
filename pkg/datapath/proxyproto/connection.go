package proxyproto

import (
	"bytes"
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// bufferSize is the maximum number of bytes that one read copies, and therefore the most that the relay buffers for
	// a slow receiver.
	bufferSize = 128 << 10
	// maxCopiesPerTurn limits the consecutive copies for one connection, so that a busy connection does not starve the
	// other connections of its epoll loop.
	maxCopiesPerTurn = 4
	// smallestWindow is the number of bytes that any receiver's kernel accepts even if its program does not read
	// (include/net/sock.h, SOCK_MIN_RCVBUF).
	smallestWindow = 1 << 10
)

// connection is a client's socket together with the socket to its backend. Only one epollLoop uses it.
//
// The relay's kernel acknowledges bytes long before their final receiver has them. So the relay keeps copying in each
// direction until everything is delivered, even if the sender has disconnected. It then ends that direction the way the
// sender did: with a FIN or with a reset.
type connection struct {
	client, backend side
	share           *share
	slots           int       // the units of slotSize bytes that it adds to its Service's usage
	lastBacklog     int       // the result of backlog at the last sweep
	lastActive      time.Time // when data was last forwarded, or the connection was accepted
	connected       bool
	longLived       bool // setLongLivedOptions has been called
	closed          bool
	queued          bool // it is in epollLoop.waiting
}

// side is one of the two sockets of a connection. Its peer is the client or the backend. epoll is edge-triggered
// (EPOLLET) and reports each change only once, so side stores the socket's state.
type side struct {
	*connection
	fd                 int
	readable, writable bool
	// readToEnd says that a FIN, an error or urgent data is pending. A short read then does not prove that the
	// socket is empty.
	readToEnd bool
	// eof says that the relay has read all that the peer has sent. finSent says that the relay has sent the peer a
	// FIN.
	eof, finSent bool
	// gone is true if the peer cannot receive any more bytes. aborted is true if the peer disconnected without sending
	// a FIN.
	gone, aborted bool
	// header is the PROXY protocol header, until it is sent. unsent is data for the peer that the socket has not
	// accepted yet.
	header, unsent []byte
	// sent counts the bytes written to the socket. discarded counts the bytes that were dropped because the peer had
	// disconnected.
	sent, discarded int
}

// recordEvents updates the socket's state from an epoll event mask.
func (s *side) recordEvents(events uint32) {
	s.readToEnd = s.readToEnd || events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR|unix.EPOLLPRI) != 0
	s.readable = s.readable || s.readToEnd || events&unix.EPOLLIN != 0
	if events&unix.EPOLLERR != 0 {
		s.markGone()
	} else if events&unix.EPOLLOUT != 0 {
		s.writable = true
	}
}

// markGone records that the peer has disconnected, and drops the data that was waiting for it. The socket stays
// readable, because it may still hold data from the peer.
func (s *side) markGone() {
	s.gone = true
	s.readable = true
	s.readToEnd = true
	s.discarded += len(s.unsent)
	s.header, s.unsent = nil, nil
}

// advance copies data in both directions without blocking. more is true if data may be left, so the caller must call
// advance again without waiting for an epoll event.
func (c *connection) advance(buffer []byte, now time.Time) (more bool) {
	if !c.connected && c.backend.writable {
		c.connected = true
		_ = setOptions(c.backend.fd, noDelay) // fails only for a broken socket
	}
	up := c.copy(&c.client, &c.backend, buffer, now)
	down := c.copy(&c.backend, &c.client, buffer, now)
	// The backend's socket is never seen as writable if its first epoll event already brings both the response and a
	// reset. So also count the backend as connected once any of its data has been forwarded to the client.
	c.connected = c.connected || c.client.sent > 0
	if c.client.sent+c.backend.sent > unsentLimit {
		c.setLongLivedOptions()
	}
	if !c.copied() || !c.kernelCanFinish() || c.longLived {
		c.client.forwardFIN(&c.backend)
		c.backend.forwardFIN(&c.client)
	}
	return up || down
}

// copied reports whether copying has finished in both directions: all data is written to the sockets, or its receiver
// has disconnected.
func (c *connection) copied() bool {
	return c.backend.hasAllOf(&c.client) && c.client.hasAllOf(&c.backend)
}

// hasAllOf reports whether nothing is left to copy from the other side to this socket, because all data up to EOF is
// written, or this socket's peer has disconnected.
func (s *side) hasAllOf(from *side) bool { return s.gone || from.eof && len(s.unsent) == 0 }

// kernelCanFinish reports whether the relay can close both sockets now, and leave it to the kernel to deliver the data
// that is not acknowledged yet. That is safe only if little data was sent and both peers are still connected. With more
// data, a peer's receive window could stay zero, and the kernel would drop the closed socket after some minutes
// (tcp_orphan_retries). A disconnected peer can lead to a reset, which discards the socket's unsent data.
func (c *connection) kernelCanFinish() bool {
	return !c.client.gone && !c.backend.gone && max(c.client.sent, c.backend.sent) <= smallestWindow
}

// delivered reports whether a connection that has finished copying can be closed without losing data.
func (c *connection) delivered() bool {
	return c.kernelCanFinish() || c.client.acknowledged() && c.backend.acknowledged()
}

func (s *side) acknowledged() bool { return s.gone || queuedBytes(s.fd, unix.SIOCOUTQ) == 0 }

// closesGracefully reports whether this socket is closed with a FIN instead of a reset. That requires that all data was
// forwarded to its peer, that the other side did not abort, and that none of the peer's own data was lost.
func (s *side) closesGracefully(other *side) bool {
	lost := other.discarded > 0 || other.gone && !other.finSent && queuedBytes(other.fd, unix.SIOCOUTQ) > 0
	return s.copied() && !other.aborted && !lost
}

// sendsToGonePeer reports whether the client or the backend keeps sending although the other one has disconnected.
func (c *connection) sendsToGonePeer() bool { return c.client.discarded+c.backend.discarded > slotSize }

// forwardFIN sends a FIN on the socket to, once the peer of s has sent a FIN and all its data has been forwarded.
func (s *side) forwardFIN(to *side) {
	if s.aborted || to.gone || to.finSent || !to.hasAllOf(s) {
		return
	}
	if s.longLived {
		resetAtClose(to.fd, false)
	}
	to.finSent = true
	sendFIN(to.fd)
}

// copy copies data in one direction. The PROXY protocol header is sent in the same packet as the client's first bytes,
// if they have arrived. Data for a disconnected peer is still read and then discarded, because its sender may not read
// the response until it has sent everything.
func (c *connection) copy(from, to *side, buffer []byte, now time.Time) (more bool) {
	for range maxCopiesPerTurn {
		if !to.writable && !to.gone {
			return false
		}
		data := to.unsent
		if len(data) == 0 {
			n := copy(buffer, to.header)
			n += from.receive(buffer[n:])
			data = buffer[:n]
			to.header = nil
		}
		switch {
		case len(data) == 0:
			return false
		case to.gone:
			to.discarded += len(data)
		case to.send(data) > 0:
			c.lastActive = now
		}
	}
	return true
}

// send writes data to the socket, and returns the number of bytes written. It keeps the rest in s.unsent.
func (s *side) send(data []byte) int {
	n, err := transfer(unix.SYS_SENDTO, s.fd, data)
	s.sent += n
	s.writable = n == len(data)
	switch {
	case s.writable:
		s.unsent = nil
	case len(s.unsent) > 0:
		s.unsent = data[n:]
	default:
		s.unsent = bytes.Clone(data[n:])
	}
	if err != nil && !errors.Is(err, unix.EAGAIN) {
		// Record an abort now, because the kernel reports a reset only once, and the next read would look like a FIN.
		// EPIPE is not an abort: it means that the reset came after a FIN (net/ipv4/tcp_input.c, tcp_reset).
		s.aborted = s.aborted || !s.eof && !errors.Is(err, unix.EPIPE)
		s.markGone()
	}
	return n
}

// receive reads from the socket, and returns the number of bytes read. The kernel reports a reset only after all
// received data is read, and not at all if a FIN came first.
func (s *side) receive(buffer []byte) int {
	if !s.readable || s.eof {
		return 0
	}
	n, err := transfer(unix.SYS_RECVFROM, s.fd, buffer)
	if err != nil && (s.gone || !errors.Is(err, unix.EAGAIN)) {
		s.aborted = true
		s.markGone()
	}
	s.eof = n == 0 && (err == nil || s.aborted)
	s.readable = n == len(buffer) || n > 0 && s.readToEnd
	return n
}

// setLongLivedOptions sets the TCP keepalive and buffer options. They are not set at the start, because they would
// account for a third of a short connection's system calls. It also makes closing the sockets send a reset, so that a
// peer cannot mistake a truncated stream for a complete one if the relay is killed.
func (c *connection) setLongLivedOptions() {
	if c.longLived {
		return
	}
	c.longLived = true
	// The errors are ignored, because these calls fail only for a broken socket.
	_ = setOptions(c.backend.fd, longLivedOptions...)
	_ = setOptions(c.backend.fd, option{unix.SOL_SOCKET, unix.SO_RCVBUF, backendWindow})
	resetAtClose(c.client.fd, !c.client.finSent)
	resetAtClose(c.backend.fd, !c.backend.finSent)
}

// backlog returns the number of bytes that are waiting for a slow receiver, in the relay's buffers and in its sockets.
func (c *connection) backlog() (bytes int) {
	for _, direction := range [][2]*side{{&c.client, &c.backend}, {&c.backend, &c.client}} {
		from, to := direction[0], direction[1]
		if !to.gone && (!to.writable || from.eof) {
			bytes += cap(to.unsent) + queuedBytes(from.fd, unix.SIOCINQ) + queuedBytes(to.fd, unix.SIOCOUTQ)
		}
	}
	return bytes
}
