// Package wire is the protocol between the parts of the lab. It sends one request per connection
// in frames, over TCP to the agent and over a Unix socket to the driver. It also runs commands
// over such connections. It knows nothing about hosts, clusters or faults.
//
// A frame consists of one byte for the kind, four bytes for the length (big endian) and the
// payload. The client sends a call, and the server answers with a result. While a call runs a
// command, both sides exchange frames with stream data and signals.
package wire

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// Kind is the type of a frame.
type Kind byte

// The kinds of frames.
const (
	KindCall     Kind = 'c' // client: JSON call
	KindStdin    Kind = 'i' // client: bytes for the command
	KindStdinEnd Kind = 'e' // client: no more of them
	KindSignal   Kind = 's' // client: one byte, a signal's number
	KindStarted  Kind = 'p' // server: JSON started
	KindStdout   Kind = 'o' // server: bytes of the command
	KindStderr   Kind = 'r' // server: bytes of the command
	KindResult   Kind = 'x' // server: JSON result, the last frame
)

// maxFrame limits the memory that a client or server can make us allocate. Stream frames are much
// smaller.
const maxFrame = 16 << 20

// maxChunk is the maximum payload of a stream frame.
const maxChunk = 64 << 10

// Conn sends and receives frames. Several goroutines may call Send, but only one may call Recv.
type Conn struct {
	raw   net.Conn
	write sync.Mutex
}

// NewConn wraps a connection.
func NewConn(raw net.Conn) *Conn { return &Conn{raw: raw} }

// Close closes the connection. Recv then fails on both sides.
func (c *Conn) Close() {
	// There is no buffered data, so an error means nothing.
	_ = c.raw.Close()
}

// finishGrace is how long a client may take to close the connection after the result.
const finishGrace = time.Minute

// finish waits until the client closes the connection. If the server closed it while there was
// unread input, the kernel would send a reset and discard data that the client has not received
// yet.
func (c *Conn) finish() {
	half, ok := c.raw.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil ||
		c.raw.SetReadDeadline(time.Now().Add(finishGrace)) != nil {
		return
	}
	_, _ = io.Copy(io.Discard, c.raw) // whatever ends it, the connection is of no more use
}

// Send writes a frame.
func (c *Conn) Send(kind Kind, payload []byte) error {
	frame := make([]byte, 5, 5+len(payload))
	frame[0] = byte(kind)
	binary.BigEndian.PutUint32(frame[1:], uint32(len(payload)))
	frame = append(frame, payload...)
	c.write.Lock()
	defer c.write.Unlock()
	_, err := c.raw.Write(frame)
	return err
}

// Recv reads a frame.
func (c *Conn) Recv() (Kind, []byte, error) {
	var head [5]byte
	if _, err := io.ReadFull(c.raw, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxFrame {
		return 0, nil, fmt.Errorf("frame of %d bytes is larger than %d: the peer speaks another "+
			"protocol", size, maxFrame)
	}
	payload := make([]byte, size)
	if _, err := io.ReadFull(c.raw, payload); err != nil {
		return 0, nil, err
	}
	return Kind(head[0]), payload, nil
}

// stream is an io.Writer that sends its data as frames of one kind.
type stream struct {
	conn *Conn
	kind Kind
	// open delays writes until it is closed. It may be nil.
	ready <-chan struct{}
}

func (s stream) Write(p []byte) (int, error) {
	if s.ready != nil {
		<-s.ready
	}
	for sent := 0; sent < len(p); {
		n := min(len(p)-sent, maxChunk)
		if err := s.conn.Send(s.kind, p[sent:sent+n]); err != nil {
			return sent, err
		}
		sent += n
	}
	return len(p), nil
}
