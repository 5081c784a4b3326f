package load

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// connection has both ends of a TCP connection. Its sockets block, because Go's poller would wake a thread for
// each segment.
type connection struct {
	path           Path
	client, server *end
	buffer         []byte
}

// end is a socket of a connection, and a raw socket that imitates its packets.
type end struct {
	namespace string
	fd        int
	raw       *flows
	seq, ack  uint32
}

// establish connects a client to a path. The caller must close the result, also after an error.
func establish(client string, path Path) (*connection, error) {
	c := &connection{
		path: path, client: &end{namespace: client, fd: -1}, server: &end{namespace: path.Server, fd: -1},
		buffer: make([]byte, downloadSize),
	}
	family, to := socketAddress(path.Target)
	listener, err := streamIn(path.Server, family)
	if err != nil {
		return c, err
	}
	defer func() { _ = unix.Close(listener) }()
	var anywhere unix.Sockaddr = &unix.SockaddrInet6{Port: int(path.Target.Port())}
	if family == unix.AF_INET {
		anywhere = &unix.SockaddrInet4{Port: int(path.Target.Port())}
	}
	if err := errors.Join(unix.Bind(listener, anywhere), unix.Listen(listener, 1)); err != nil {
		return c, fmt.Errorf("listen: %w", err)
	}
	c.client.fd, err = streamIn(client, family)
	if err == nil {
		err = unix.Connect(c.client.fd, to)
	}
	if err == nil {
		c.server.fd, _, err = unix.Accept4(listener, unix.SOCK_CLOEXEC) // it inherits the options
	}
	return c, err
}

func (c *connection) close() {
	for _, e := range []*end{c.client, c.server} {
		_ = unix.Close(e.fd)
		if e.raw != nil {
			e.raw.close()
		}
	}
}

// inNamespace calls f on a thread in a network namespace. The thread ends afterwards.
func inNamespace(file string, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		handle, err := netns.GetFromPath(file)
		if err == nil {
			err = errors.Join(netns.Set(handle), handle.Close())
		}
		if err != nil {
			done <- fmt.Errorf("enter network namespace %s: %w", file, err)
			return
		}
		done <- f()
	}()
	return <-done
}

// streamIn opens a TCP socket that sends at once, has room for a download, and ends with a reset.
func streamIn(namespace string, family int) (fd int, err error) {
	err = inNamespace(namespace, func() (err error) {
		fd, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return -1, err
	}
	const room = 16 * downloadSize
	timeout := unix.NsecToTimeval(operationTimeout.Nanoseconds())
	return fd, errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_TCP, unix.TCP_NODELAY, 1),
		unix.SetsockoptString(fd, unix.SOL_TCP, unix.TCP_CONGESTION, "reno"), // it has no pacing
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, room),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, room),
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout),
	)
}

// receive fills a buffer.
func (e *end) receive(buffer []byte) error {
	for len(buffer) > 0 {
		n, err := unix.Read(e.fd, buffer)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return fmt.Errorf("receive: %w", err)
		case n == 0:
			return errors.New("receive: the connection has ended")
		default:
			buffer = buffer[n:]
		}
	}
	return nil
}

// imitate returns acknowledgements of the connection, or SYNs from new ports, and gives the raw socket a DSCP.
func (e *end) imitate(traffic Traffic, dscp int) (packets [][]byte, err error) {
	if e.raw == nil {
		if err := e.openRaw(); err != nil {
			return nil, err
		}
	}
	for range segmentsAtOnce {
		if traffic == SYNs {
			e.raw.nextPort()
			packets = append(packets, syn(e.raw.source, e.raw.target))
		} else {
			packets = append(packets, segment(e.raw.source, e.raw.target, flagACK, e.seq, e.ack))
		}
	}
	if e.raw.target.Addr().Is4() {
		return packets, unix.SetsockoptInt(e.raw.fd, unix.SOL_IP, unix.IP_TOS, dscp<<2)
	}
	return packets, unix.SetsockoptInt(e.raw.fd, unix.SOL_IPV6, unix.IPV6_TCLASS, dscp<<2)
}

// openRaw opens the raw socket, and reads the sequence numbers that conntrack expects.
func (e *end) openRaw() error {
	const receiveQueue, sendQueue = 1, 2 // linux/tcp.h
	local, noLocal := unix.Getsockname(e.fd)
	peer, noPeer := unix.Getpeername(e.fd)
	err := errors.Join(noLocal, noPeer, unix.SetsockoptInt(e.fd, unix.SOL_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON))
	for queue, number := range map[int]*uint32{receiveQueue: &e.ack, sendQueue: &e.seq} {
		noQueue := unix.SetsockoptInt(e.fd, unix.SOL_TCP, unix.TCP_REPAIR_QUEUE, queue)
		next, noNumber := unix.GetsockoptInt(e.fd, unix.SOL_TCP, unix.TCP_QUEUE_SEQ)
		*number, err = uint32(next), errors.Join(err, noQueue, noNumber)
	}
	err = errors.Join(err, unix.SetsockoptInt(e.fd, unix.SOL_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP))
	if err != nil {
		return fmt.Errorf("read the state of the connection: %w", err)
	}
	return inNamespace(e.namespace, func() (err error) {
		e.raw, err = newFlows(protocolTCP, addressOf(local).Addr(), addressOf(peer))
		if err == nil {
			e.raw.source = addressOf(local)
		}
		return err
	})
}
