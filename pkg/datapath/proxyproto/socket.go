package proxyproto

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// System calls are most of the cost of a short connection, so this file uses sockets directly. Package net would make
// twice as many calls, and Go's scheduler adds more for each call that might block. No call in this file blocks, so the
// frequent ones use RawSyscall, which bypasses the scheduler.

const (
	// unsentLimit limits the unsent data in a socket whose peer does not read (TCP_NOTSENT_LOWAT). Without it the
	// kernel buffers up to 4 MiB.
	unsentLimit = 128 << 10
	// backendWindow is the receive buffer (SO_RCVBUF) of a backend's socket. It limits how far a backend can send ahead
	// of a slow client. The kernel doubles the value.
	backendWindow = 192 << 10
	// These TCP keepalive settings detect an unreachable client or backend after a minute. The keepalive packets also
	// keep the connection in IPVS, which drops it after 15 idle minutes.
	keepaliveIdle, keepaliveEvery, keepaliveCount = 30, 10, 3
)

type socketOption struct{ level, name, value int }

var (
	noDelay = socketOption{unix.IPPROTO_TCP, unix.TCP_NODELAY, 1}
	// longLivedOptions are the options that only matter for a long or large connection.
	longLivedOptions = []socketOption{
		{unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentLimit}, {unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepaliveIdle},
		{unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepaliveEvery}, {unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepaliveCount},
		{unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1},
	}
)

func errnoToError(errno unix.Errno) error {
	if errno == 0 {
		return nil
	}
	return errno
}

func setOptions(fd int, options ...socketOption) error {
	for _, o := range options {
		value := int32(o.value)
		if _, _, errno := unix.RawSyscall6(unix.SYS_SETSOCKOPT, uintptr(fd), uintptr(o.level), uintptr(o.name),
			uintptr(unsafe.Pointer(&value)), unsafe.Sizeof(value), 0); errno != 0 {
			return errno
		}
	}
	return nil
}

func newSocket(family int) (int, error) {
	return unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
}

// listenOn listens on a port on all addresses. Accepted sockets inherit the options. A second relay of the same user
// can share the port during an upgrade, and then gets all new connections. The BPF filter does this by returning socket
// index 1, which the kernel ignores while there is only one socket (socket(7), SO_ATTACH_REUSEPORT_CBPF).
func listenOn(port uint16) (int, error) {
	options := append([]socketOption{{unix.SOL_SOCKET, unix.SO_REUSEADDR, 1}, {unix.SOL_SOCKET, unix.SO_REUSEPORT, 1}, noDelay},
		longLivedOptions...)
	var everywhere unix.Sockaddr = &unix.SockaddrInet6{Port: int(port)}
	fd, err := newSocket(unix.AF_INET6)
	if errors.Is(err, unix.EAFNOSUPPORT) {
		everywhere = &unix.SockaddrInet4{Port: int(port)}
		fd, err = newSocket(unix.AF_INET)
	} else {
		options = append(options, socketOption{unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0})
	}
	if err != nil {
		return 0, err
	}

	err = setOptions(fd, options...)
	if err == nil {
		err = unix.Bind(fd, everywhere)
	}
	if err == nil {
		err = unix.Listen(fd, 1<<16) // the kernel caps the backlog at net.core.somaxconn
	}
	if err == nil {
		second := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 1}
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF,
			&unix.SockFprog{Len: 1, Filter: &second})
	}
	if err != nil {
		closeSocket(fd)
	}
	return fd, err
}

// rawSockaddr is a struct sockaddr_in or sockaddr_in6.
type rawSockaddr [unix.SizeofSockaddrInet6]byte

func (a *rawSockaddr) parse() netip.AddrPort {
	port := binary.BigEndian.Uint16(a[2:])
	if binary.NativeEndian.Uint16(a[:]) == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(a[4:])), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(a[8:])).Unmap(), port)
}

func accept(listener int) (int, netip.AddrPort, error) {
	var client rawSockaddr
	size := uint32(len(client))
	fd, _, errno := unix.RawSyscall6(unix.SYS_ACCEPT4, uintptr(listener), uintptr(unsafe.Pointer(&client)),
		uintptr(unsafe.Pointer(&size)), unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0, 0)
	return int(fd), client.parse(), errnoToError(errno)
}

var errNoFrontend = errors.New("the connection was not addressed to a VIP port that uses the PROXY protocol")

// originalDestination asks conntrack for the VIP and port that a client connected to. Fairlead's DNAT rule changes the
// destination port and keeps the address, so originalDestination returns an error for a connection that was not
// translated in that way. Such a connection was addressed directly to the relay's port, or to a Service that has this
// port as an endpoint. Relaying it would make the relay connect to itself.
func originalDestination(fd int, is4 bool) (netip.AddrPort, error) {
	level := unix.SOL_IPV6 // IP6T_SO_ORIGINAL_DST has the same number
	if is4 {
		level = unix.SOL_IP
	}

	var original, local rawSockaddr
	size := uint32(len(original))
	if _, _, errno := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(level), unix.SO_ORIGINAL_DST,
		uintptr(unsafe.Pointer(&original)), uintptr(unsafe.Pointer(&size)), 0); errno != 0 {
		return netip.AddrPort{}, errno
	}

	size = uint32(len(local))
	_, _, errno := unix.RawSyscall(unix.SYS_GETSOCKNAME, uintptr(fd), uintptr(unsafe.Pointer(&local)),
		uintptr(unsafe.Pointer(&size)))
	frontend, here := original.parse(), local.parse()
	if errno != 0 || frontend.Addr() != here.Addr() || frontend.Port() == here.Port() {
		return netip.AddrPort{}, errNoFrontend
	}
	return frontend, nil
}

// dial starts a non-blocking connect, and returns the socket.
func dial(to netip.AddrPort) (int, error) {
	var a rawSockaddr
	family, at := unix.AF_INET6, 8
	if to.Addr().Is4() {
		family, at = unix.AF_INET, 4
	}
	binary.NativeEndian.PutUint16(a[:], uint16(family))
	binary.BigEndian.PutUint16(a[2:], to.Port())
	copy(a[at:], to.Addr().AsSlice())

	fd, err := newSocket(family)
	if err != nil {
		return 0, err
	}
	_, _, errno := unix.RawSyscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&a)), uintptr(len(a)))
	if errno != 0 && errno != unix.EINPROGRESS {
		closeSocket(fd)
		return 0, errno
	}
	return fd, nil
}

// sendOrReceive calls recvfrom or sendto, as selected by call. It returns the number of bytes, which is 0 if there is an
// error.
func sendOrReceive(call uintptr, fd int, data []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)),
		unix.MSG_NOSIGNAL, 0, 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// queuedBytes returns the bytes that wait in a socket. queue is SIOCINQ or SIOCOUTQ.
func queuedBytes(fd int, queue uint) int {
	bytes, _ := unix.IoctlGetUint32(fd, queue) // a broken socket counts as empty
	return int(bytes)
}

// sendFIN shuts down the sending side of a socket. Errors are ignored, because epoll also reports a broken connection.
func sendFIN(fd int) { _, _, _ = unix.RawSyscall(unix.SYS_SHUTDOWN, uintptr(fd), unix.SHUT_WR, 0) }

func closeSocket(fd int) { _, _, _ = unix.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

// closeWithReset closes a socket with a TCP reset, so that its peer cannot mistake the close for the normal end of the stream.
func closeWithReset(fd int) {
	setResetOnClose(fd, true)
	closeSocket(fd)
}

// setResetOnClose sets whether closing a socket sends a TCP reset (SO_LINGER). This also applies when the kernel closes
// the socket because the process exits.
func setResetOnClose(fd int, on bool) {
	var linger unix.Linger
	if on {
		linger.Onoff = 1
	}
	_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_LINGER,
		uintptr(unsafe.Pointer(&linger)), unsafe.Sizeof(linger), 0)
}

// pollEvents returns the events that have happened, without waiting.
func pollEvents(epoll uintptr, events []unix.EpollEvent) []unix.EpollEvent {
	n, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, epoll, uintptr(unsafe.Pointer(&events[0])),
		uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return nil
	}
	return events[:n]
}
