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
	client, backend     peerSocket
	service             *serviceUsage
	memorySlots         int       // the units of slotSize bytes that it adds to its Service's usage
	lastBufferedBytes   int       // the result of backlog at the last sweep
	lastActive          time.Time // when data was last forwarded, or the connection was accepted
	connected           bool
	hasLongLivedOptions bool // setLongLivedOptions has been called
	closed              bool
	isQueued            bool // it is in epollLoop.readyConns
}

// peerSocket is one of the two sockets of a connection. Its peer is the client or the backend. epoll is edge-triggered
// (EPOLLET) and reports each change only once, so side stores the socket's state.
type peerSocket struct {
	*connection
	fd                 int
	readable, writable bool
	// mustReadUntilEOF says that a FIN, an error or urgent data is pending. A short read then does not prove that the
	// socket is empty.
	mustReadUntilEOF bool
	// eof says that the relay has read all that the peer has sent. finSent says that the relay has sent the peer a
	// FIN.
	eof, finSent bool
	// disconnected is true if the peer cannot receive any more bytes. aborted is true if the peer disconnected without sending
	// a FIN.
	disconnected, aborted bool
	// proxyHeader is the PROXY protocol header, until it is sent. unsent is data for the peer that the socket has not
	// accepted yet.
	proxyHeader, unsent []byte
	// bytesSent counts the bytes written to the socket. bytesDiscarded counts the bytes that were dropped because the peer had
	// disconnected.
	bytesSent, bytesDiscarded int
}

// recordEvents updates the socket's state from an epoll event mask.
func (s *peerSocket) recordEvents(events uint32) {
	s.mustReadUntilEOF = s.mustReadUntilEOF || events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR|unix.EPOLLPRI) != 0
	s.readable = s.readable || s.mustReadUntilEOF || events&unix.EPOLLIN != 0
	if events&unix.EPOLLERR != 0 {
		s.markDisconnected()
	} else if events&unix.EPOLLOUT != 0 {
		s.writable = true
	}
}

// markDisconnected records that the peer has disconnected, and drops the data that was waiting for it. The socket stays
// readable, because it may still hold data from the peer.
func (s *peerSocket) markDisconnected() {
	s.disconnected = true
	s.readable = true
	s.mustReadUntilEOF = true
	s.bytesDiscarded += len(s.unsent)
	s.proxyHeader, s.unsent = nil, nil
}

// copyAvailable copies data in both directions without blocking. more is true if data may be left, so the caller must call
// advance again without waiting for an epoll event.
func (c *connection) copyAvailable(buffer []byte, now time.Time) (more bool) {
	if !c.connected && c.backend.writable {
		c.connected = true
		_ = setOptions(c.backend.fd, noDelay) // fails only for a broken socket
	}
	up := c.copy(&c.client, &c.backend, buffer, now)
	down := c.copy(&c.backend, &c.client, buffer, now)
	// The backend's socket is never seen as writable if its first epoll event already brings both the response and a
	// reset. So also count the backend as connected once any of its data has been forwarded to the client.
	c.connected = c.connected || c.client.bytesSent > 0
	if c.client.bytesSent+c.backend.bytesSent > unsentLimit {
		c.setLongLivedOptions()
	}
	if !c.isCopyDone() || !c.canCloseEarly() || c.hasLongLivedOptions {
		c.client.forwardFIN(&c.backend)
		c.backend.forwardFIN(&c.client)
	}
	return up || down
}

// isCopyDone reports whether copying has finished in both directions: all data is written to the sockets, or its receiver
// has disconnected.
func (c *connection) isCopyDone() bool {
	return c.backend.hasAllDataFrom(&c.client) && c.client.hasAllDataFrom(&c.backend)
}

// hasAllDataFrom reports whether nothing is left to copy from the other side to this socket, because all data up to EOF is
// written, or this socket's peer has disconnected.
func (s *peerSocket) hasAllDataFrom(from *peerSocket) bool {
	return s.disconnected || (from.eof && len(s.unsent) == 0)
}

// canCloseEarly reports whether the relay can close both sockets now, and leave it to the kernel to deliver the data
// that is not acknowledged yet. That is safe only if little data was sent and both peers are still connected. With more
// data, a peer's receive window could stay zero, and the kernel would drop the closed socket after some minutes
// (tcp_orphan_retries). A disconnected peer can lead to a reset, which discards the socket's unsent data.
func (c *connection) canCloseEarly() bool {
	return !c.client.disconnected && !c.backend.disconnected && max(c.client.bytesSent, c.backend.bytesSent) <= smallestWindow
}

// isDelivered reports whether a connection that has finished copying can be closed without losing data.
func (c *connection) isDelivered() bool {
	return c.canCloseEarly() || (c.client.isAllAcked() && c.backend.isAllAcked())
}

func (s *peerSocket) isAllAcked() bool {
	return s.disconnected || queuedBytes(s.fd, unix.SIOCOUTQ) == 0
}

// closesGracefully reports whether this socket is closed with a FIN instead of a reset. That requires that all data was
// forwarded to its peer, that the other side did not abort, and that none of the peer's own data was lost.
func (s *peerSocket) closesGracefully(other *peerSocket) bool {
	lost := other.hasLostData()
	return s.isCopyDone() && !other.aborted && !lost
}

// hasLostData reports whether data for this socket's peer was dropped, or is stuck in the socket of a disconnected peer.
func (s *peerSocket) hasLostData() bool {
	if s.bytesDiscarded > 0 {
		return true
	}
	return s.disconnected && !s.finSent && queuedBytes(s.fd, unix.SIOCOUTQ) > 0
}

// sendsToClosedPeer reports whether the client or the backend keeps sending although the other one has disconnected.
func (c *connection) sendsToClosedPeer() bool {
	return c.client.bytesDiscarded+c.backend.bytesDiscarded > slotSize
}

// forwardFIN sends a FIN on the socket to, once the peer of s has sent a FIN and all its data has been forwarded.
func (s *peerSocket) forwardFIN(to *peerSocket) {
	awaitsFIN := !to.disconnected && !to.finSent
	if s.aborted || !awaitsFIN || !to.hasAllDataFrom(s) {
		return
	}
	if s.hasLongLivedOptions {
		setResetOnClose(to.fd, false)
	}
	to.finSent = true
	sendFIN(to.fd)
}

// copy copies data in one direction. The PROXY protocol header is sent in the same packet as the client's first bytes,
// if they have arrived. Data for a disconnected peer is still read and then discarded, because its sender may not read
// the response until it has sent everything.
func (c *connection) copy(from, to *peerSocket, buffer []byte, now time.Time) (more bool) {
	for range maxCopiesPerTurn {
		if !to.writable && !to.disconnected {
			return false
		}

		data := to.unsent
		if len(data) == 0 {
			n := copy(buffer, to.proxyHeader)
			n += from.receive(buffer[n:])
			data = buffer[:n]
			to.proxyHeader = nil
		}

		switch {
		case len(data) == 0:
			return false
		case to.disconnected:
			to.bytesDiscarded += len(data)
		case to.send(data) > 0:
			c.lastActive = now
		}
	}
	return true
}

// send writes data to the socket, and returns the number of bytes written. It keeps the rest in s.unsent.
func (s *peerSocket) send(data []byte) int {
	n, err := sendOrReceive(unix.SYS_SENDTO, s.fd, data)
	s.bytesSent += n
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
		if !s.eof && !errors.Is(err, unix.EPIPE) {
			s.aborted = true
		}
		s.markDisconnected()
	}
	return n
}

// receive reads from the socket, and returns the number of bytes read. The kernel reports a reset only after all
// received data is read, and not at all if a FIN came first.
func (s *peerSocket) receive(buffer []byte) int {
	if !s.readable || s.eof {
		return 0
	}
	n, err := sendOrReceive(unix.SYS_RECVFROM, s.fd, buffer)
	if err != nil && (s.disconnected || !errors.Is(err, unix.EAGAIN)) {
		s.aborted = true
		s.markDisconnected()
	}
	s.eof = n == 0 && (err == nil || s.aborted)
	s.readable = n == len(buffer) || (n > 0 && s.mustReadUntilEOF)
	return n
}

// setLongLivedOptions sets the TCP keepalive and buffer options. They are not set at the start, because they would
// account for a third of a short connection's system calls. It also makes closing the sockets send a reset, so that a
// peer cannot mistake a truncated stream for a complete one if the relay is killed.
func (c *connection) setLongLivedOptions() {
	if c.hasLongLivedOptions {
		return
	}
	c.hasLongLivedOptions = true
	// The errors are ignored, because these calls fail only for a broken socket.
	_ = setOptions(c.backend.fd, longLivedOptions...)
	_ = setOptions(c.backend.fd, socketOption{unix.SOL_SOCKET, unix.SO_RCVBUF, backendWindow})
	setResetOnClose(c.client.fd, !c.client.finSent)
	setResetOnClose(c.backend.fd, !c.backend.finSent)
}

// bufferedBytes returns the number of bytes that are waiting for a slow receiver, in the relay's buffers and in its sockets.
func (c *connection) bufferedBytes() (bytes int) {
	for _, direction := range [][2]*peerSocket{{&c.client, &c.backend}, {&c.backend, &c.client}} {
		from, to := direction[0], direction[1]
		if !to.disconnected && (!to.writable || from.eof) {
			bytes += cap(to.unsent) + queuedBytes(from.fd, unix.SIOCINQ) + queuedBytes(to.fd, unix.SIOCOUTQ)
		}
	}
	return bytes
}
