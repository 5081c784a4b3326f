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
	// copiesInARow limits a busy connection, so that the others of its loop get their turn.
	copiesInARow = 4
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
	waiting         int       // the backlog at the last sweep
	active          time.Time // when bytes last moved on; at first the start
	connected       bool
	lasts           bool // the sockets have the options for a long connection
	closed          bool
	waits           bool // for its next turn in the loop
}

// side is one socket of a connection. The kernel reports only changes (EPOLLET), so the side remembers them.
type side struct {
	*connection
	fd                 int
	readable, writable bool
	// exact says that a short read proves nothing: an end, an error or urgent data follows.
	exact bool
	// ended says that the relay has read all that the peer has sent, and told that the peer was sent a FIN.
	ended, told bool
	// gone says that the peer takes nothing any more, and cut that it has sent no FIN before.
	gone, cut bool
	// header and unsent wait to be sent to the peer.
	header, unsent []byte
	// sent counts the bytes for the peer that went to the socket, and discarded those that came too late.
	sent, discarded int
}

// note records an event of the socket.
func (s *side) note(events uint32) {
	s.exact = s.exact || events&(unix.EPOLLRDHUP|unix.EPOLLHUP|unix.EPOLLERR|unix.EPOLLPRI) != 0
	s.readable = s.readable || s.exact || events&unix.EPOLLIN != 0
	if events&unix.EPOLLERR != 0 {
		s.lose()
	} else if events&unix.EPOLLOUT != 0 {
		s.writable = true
	}
}

// lose records that the peer is gone. The socket still has what the peer has sent.
func (s *side) lose() {
	s.gone, s.readable, s.exact = true, true, true
	s.discarded += len(s.unsent)
	s.header, s.unsent = nil, nil
}

// advance copies what can be copied. more says that something is left although no event may come.
func (c *connection) advance(buffer []byte, now time.Time) (more bool) {
	if !c.connected && c.backend.writable {
		c.connected = true
		_ = setOptions(c.backend.fd, noDelay) // fails only for a broken socket
	}
	up, down := c.copy(&c.client, &c.backend, buffer, now), c.copy(&c.backend, &c.client, buffer, now)
	c.connected = c.connected || c.client.sent > 0 // the first event may bring an answer and a reset
	if c.client.sent+c.backend.sent > unsentLimit {
		c.prepareToLast()
	}
	if !c.copied() || !c.short() || c.lasts {
		c.client.passEnd(&c.backend)
		c.backend.passEnd(&c.client)
	}
	return up || down
}

// copied reports whether both sockets have all that their peers can still get. A side is read only when the
// other has nothing unsent.
func (c *connection) copied() bool {
	return c.backend.hasAllOf(&c.client) && c.client.hasAllOf(&c.backend)
}

func (s *side) hasAllOf(from *side) bool { return s.gone || from.ended && len(s.unsent) == 0 }

// short reports whether the kernel can finish a copied connection alone. It gives a closed socket up if the
// peer's window stays shut for some minutes (tcp_orphan_retries), and a reset discards what a socket has.
func (c *connection) short() bool {
	return !c.client.gone && !c.backend.gone && max(c.client.sent, c.backend.sent) <= smallestWindow
}

// arrived reports whether a copied connection may be closed.
func (c *connection) arrived() bool {
	return c.short() || c.client.acknowledged() && c.backend.acknowledged()
}

func (s *side) acknowledged() bool { return s.gone || queued(s.fd, unix.SIOCOUTQ) == 0 }

// endsInOrder reports whether the peer may take the connection for a good one: it has been sent all, and none
// of its own bytes were lost.
func (s *side) endsInOrder(other *side) bool {
	lost := other.discarded > 0 || other.gone && !other.told && queued(other.fd, unix.SIOCOUTQ) > 0
	return s.copied() && !other.cut && !lost
}

// sendsInVain reports whether a peer goes on sending although the other is gone.
func (c *connection) sendsInVain() bool { return c.client.discarded+c.backend.discarded > slotSize }

func (s *side) passEnd(to *side) {
	if s.cut || to.gone || to.told || !to.hasAllOf(s) {
		return
	}
	if s.lasts {
		resetAtClose(to.fd, false)
	}
	to.told = true
	endStream(to.fd)
}

// copy copies one direction. The header shares a packet with the first bytes of the client, if they are there.
// Bytes for a peer that is gone are discarded, because their sender may read only when it has sent them all.
func (c *connection) copy(from, to *side, buffer []byte, now time.Time) (more bool) {
	for range copiesInARow {
		if !to.writable && !to.gone {
			return false
		}
		data := to.unsent
		if len(data) == 0 {
			n := copy(buffer, to.header)
			data, to.header = buffer[:n+from.receive(buffer[n:])], nil
		}
		switch {
		case len(data) == 0:
			return false
		case to.gone:
			to.discarded += len(data)
		case to.send(data) > 0:
			c.active = now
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
		s.cut = s.cut || !s.ended && !errors.Is(err, unix.EPIPE)
		s.lose()
	}
	return n
}

// receive returns the number of bytes that it has read. The kernel reports an error behind the last byte, and
// none behind a FIN.
func (s *side) receive(buffer []byte) int {
	if !s.readable || s.ended {
		return 0
	}
	n, err := transfer(unix.SYS_RECVFROM, s.fd, buffer)
	if err != nil && (s.gone || !errors.Is(err, unix.EAGAIN)) {
		s.cut = true
		s.lose()
	}
	s.ended = n == 0 && (err == nil || s.cut)
	s.readable = n == len(buffer) || n > 0 && s.exact
	return n
}

// prepareToLast sets the options that would cost a short connection a third of its system calls. If the relay
// is killed, a peer must not take a part of its stream for the whole.
func (c *connection) prepareToLast() {
	if c.lasts {
		return
	}
	c.lasts = true
	// Both fail only for a broken socket.
	_ = setOptions(c.backend.fd, lasting...)
	_ = setOptions(c.backend.fd, option{unix.SOL_SOCKET, unix.SO_RCVBUF, backendWindow})
	resetAtClose(c.client.fd, !c.client.told)
	resetAtClose(c.backend.fd, !c.backend.told)
}

// backlog returns the bytes that wait for slow peers, in the relay and in its sockets.
func (c *connection) backlog() (bytes int) {
	for _, way := range [][2]*side{{&c.client, &c.backend}, {&c.backend, &c.client}} {
		if from, to := way[0], way[1]; !to.gone && (!to.writable || from.ended) {
			bytes += cap(to.unsent) + queued(from.fd, unix.SIOCINQ) + queued(to.fd, unix.SIOCOUTQ)
		}
	}
	return bytes
}
