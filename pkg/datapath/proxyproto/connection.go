package proxyproto

import (
	"bytes"
	"errors"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// bufferSize is the most that is copied at once, and so the most that the relay keeps for a slow peer.
	bufferSize = 128 << 10
	// maxCopiesPerTurn limits a busy connection, so that the others of its loop get their turn.
	maxCopiesPerTurn = 4
	// smallestWindow is what any peer takes without reading (include/net/sock.h, SOCK_MIN_RCVBUF).
	smallestWindow = 1 << 10
)

// connection joins a client and a backend. It belongs to one loop.
//
// The relay acknowledges bytes long before their receiver has them. So each direction goes on until all has
// arrived, whatever has become of its sender, and then ends as it began: with a FIN or with a reset.
type connection struct {
	client, backend side
	share           *share
	slots           int       // of the share
	lastBacklog     int       // the backlog at the last sweep
	lastActive      time.Time // when bytes last moved on; at first the start
	connected       bool
	longLived       bool // the sockets have the options for a long connection
	closed          bool
	queued          bool // for its next turn in the loop
}

// side is one socket of a connection. The kernel reports only changes (EPOLLET), so the side remembers them.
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
	// gone says that the peer accepts no more bytes. aborted says that it went without sending a FIN.
	gone, aborted bool
	// header and unsent wait to be sent to the peer.
	header, unsent []byte
	// sent counts the bytes for the peer that went to the socket, and discarded those that came too late.
	sent, discarded int
}

// recordEvents records an event of the socket.
func (s *side) recordEvents(events uint32) {
	s.readToEnd = s.readToEnd || events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR|unix.EPOLLPRI) != 0
	s.readable = s.readable || s.readToEnd || events&unix.EPOLLIN != 0
	if events&unix.EPOLLERR != 0 {
		s.markGone()
	} else if events&unix.EPOLLOUT != 0 {
		s.writable = true
	}
}

// markGone records that the peer is gone. The socket still has what the peer has sent.
func (s *side) markGone() {
	s.gone = true
	s.readable = true
	s.readToEnd = true
	s.discarded += len(s.unsent)
	s.header, s.unsent = nil, nil
}

// advance copies what can be copied. more says that something is left although no event may come.
func (c *connection) advance(buffer []byte, now time.Time) (more bool) {
	if !c.connected && c.backend.writable {
		c.connected = true
		_ = setOptions(c.backend.fd, noDelay) // fails only for a broken socket
	}
	up := c.copy(&c.client, &c.backend, buffer, now)
	down := c.copy(&c.backend, &c.client, buffer, now)
	c.connected = c.connected || c.client.sent > 0 // the first event may bring an answer and a reset
	if c.client.sent+c.backend.sent > unsentLimit {
		c.setLongLivedOptions()
	}
	if !c.copied() || !c.kernelCanFinish() || c.longLived {
		c.client.forwardFIN(&c.backend)
		c.backend.forwardFIN(&c.client)
	}
	return up || down
}

// copied reports whether both sockets have all that their peers can still get. A side is read only when the
// other has nothing unsent.
func (c *connection) copied() bool {
	return c.backend.hasAllOf(&c.client) && c.client.hasAllOf(&c.backend)
}

// hasAllOf reports whether the socket has all bytes of the other side that its peer can still get.
func (s *side) hasAllOf(from *side) bool { return s.gone || from.eof && len(s.unsent) == 0 }

// kernelCanFinish reports whether the kernel can finish a copied connection alone. It gives a closed socket up if the
// peer's window stays shut for some minutes (tcp_orphan_retries), and a reset discards what a socket has.
func (c *connection) kernelCanFinish() bool {
	return !c.client.gone && !c.backend.gone && max(c.client.sent, c.backend.sent) <= smallestWindow
}

// delivered reports whether a copied connection may be closed.
func (c *connection) delivered() bool {
	return c.kernelCanFinish() || c.client.acknowledged() && c.backend.acknowledged()
}

func (s *side) acknowledged() bool { return s.gone || queuedBytes(s.fd, unix.SIOCOUTQ) == 0 }

// closesGracefully reports whether the peer gets a FIN and no reset: it has been sent everything, and none of its own
// bytes were lost.
func (s *side) closesGracefully(other *side) bool {
	lost := other.discarded > 0 || other.gone && !other.finSent && queuedBytes(other.fd, unix.SIOCOUTQ) > 0
	return s.copied() && !other.aborted && !lost
}

// sendsToGonePeer reports whether a peer goes on sending although the other is gone.
func (c *connection) sendsToGonePeer() bool { return c.client.discarded+c.backend.discarded > slotSize }

// forwardFIN sends a FIN to the other side, once this side has sent one and all its bytes are copied.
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

// copy copies one direction. The header shares a packet with the first bytes of the client, if they are there.
// Bytes for a peer that is gone are discarded, because their sender may read only when it has sent them all.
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

// send returns the number of bytes that the socket has taken, and keeps the others.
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
		// The kernel reports an error once, and the next read looks like a FIN. A reset behind a FIN is EPIPE
		// (net/ipv4/tcp_input.c, tcp_reset).
		s.aborted = s.aborted || !s.eof && !errors.Is(err, unix.EPIPE)
		s.markGone()
	}
	return n
}

// receive returns the number of bytes that it has read. The kernel reports an error behind the last byte, and
// none behind a FIN.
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

// setLongLivedOptions sets keepalive and buffer options, which would cost a short connection a third of its system
// calls. It also makes a close send a reset: if the relay is killed, a peer must not take a part of its stream for
// the whole.
func (c *connection) setLongLivedOptions() {
	if c.longLived {
		return
	}
	c.longLived = true
	// Both fail only for a broken socket.
	_ = setOptions(c.backend.fd, longLivedOptions...)
	_ = setOptions(c.backend.fd, option{unix.SOL_SOCKET, unix.SO_RCVBUF, backendWindow})
	resetAtClose(c.client.fd, !c.client.finSent)
	resetAtClose(c.backend.fd, !c.backend.finSent)
}

// backlog returns the bytes that wait for slow peers, in the relay and in its sockets.
func (c *connection) backlog() (bytes int) {
	for _, direction := range [][2]*side{{&c.client, &c.backend}, {&c.backend, &c.client}} {
		from, to := direction[0], direction[1]
		if !to.gone && (!to.writable || from.eof) {
			bytes += cap(to.unsent) + queuedBytes(from.fd, unix.SIOCINQ) + queuedBytes(to.fd, unix.SIOCOUTQ)
		}
	}
	return bytes
}
