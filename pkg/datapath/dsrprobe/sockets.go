package dsrprobe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
)

// probeSockets are the sockets of one call of Probe.
type probeSockets struct {
	is4 bool
	// packetSocket is an AF_PACKET socket on all interfaces. It receives the replies before the kernel drops them for having
	// a local source address, the VIP.
	packetSocket *os.File
	// fdsToClose has the descriptors to close: the raw socket for tunnelled packets, and the sockets that reserve ports.
	fdsToClose []int
	rawFD      int
}

func htons(value uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, value))
}

// openSockets opens the sockets for one call of Probe. They receive only TCP packets whose acknowledgment number has
// token in its upper 16 bits. Probe starts the sequence number of each SYN with token, so these are the replies.
func openSockets(is4 bool, token uint16) (*probeSockets, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open a packet socket: %w", err)
	}
	s := &probeSockets{is4: is4, packetSocket: os.NewFile(uintptr(fd), "packet socket")}

	header := uint32(ippacket.IPv6HeaderLen)
	if is4 {
		header = ippacket.IPv4HeaderLen
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: header + ippacket.AckOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(token), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: header + ippacket.TCPHeaderLen},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	// Bind to ETH_P_ALL, because such sockets receive a packet before the eBPF programs of network plugins, which may
	// drop the replies.
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: htons(unix.ETH_P_ALL)})
	}

	if err == nil {
		s.rawFD, err = s.open(unix.SOCK_RAW|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("set up the sockets: %w", err)
	}
	return s, nil
}

func (s *probeSockets) open(kind, protocol int) (int, error) {
	family := unix.AF_INET6
	if s.is4 {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, protocol)
	if err == nil {
		s.fdsToClose = append(s.fdsToClose, fd)
	}
	return fd, err
}

func (s *probeSockets) close() {
	_ = s.packetSocket.Close() // nothing is buffered
	for _, fd := range s.fdsToClose {
		_ = unix.Close(fd)
	}
}

// reservePort returns a TCP port that no connection of the node uses.
func (s *probeSockets) reservePort() (uint16, error) {
	fd, err := s.open(unix.SOCK_STREAM, 0)
	if err != nil {
		return 0, fmt.Errorf("open a TCP socket: %w", err)
	}

	unspecified := netip.IPv6Unspecified()
	if s.is4 {
		unspecified = netip.IPv4Unspecified()
	}
	errBind := unix.Bind(fd, sockaddrOf(unspecified))
	bound, err := unix.Getsockname(fd)
	err = errors.Join(errBind, err)
	if err != nil {
		return 0, fmt.Errorf("reserve a TCP port: %w", err)
	}

	switch bound := bound.(type) {
	case *unix.SockaddrInet4:
		return uint16(bound.Port), nil
	case *unix.SockaddrInet6:
		return uint16(bound.Port), nil
	}
	return 0, fmt.Errorf("reserve a TCP port: unexpected address %v", bound)
}

func sockaddrOf(addr netip.Addr) unix.Sockaddr {
	if addr.Is4() {
		return &unix.SockaddrInet4{Addr: addr.As4()}
	}
	return &unix.SockaddrInet6{Addr: addr.As16()}
}

// sendRouted sends a packet through the routing tables and the output firewall.
func (s *probeSockets) sendRouted(to netip.Addr, packet []byte) error {
	return os.NewSyscallError("sendto", unix.Sendto(s.rawFD, packet, 0, sockaddrOf(to)))
}

// sendToNeighbor sends a packet directly to a MAC address. That bypasses routing and NAT, which would deliver a packet
// for the VIP to this node itself.
func (s *probeSockets) sendToNeighbor(to unix.SockaddrLinklayer, packet []byte) error {
	to.Protocol = htons(unix.ETH_P_IPV6)
	if s.is4 {
		to.Protocol = htons(unix.ETH_P_IP)
	}
	conn, err := s.packetSocket.SyscallConn()
	if err != nil {
		return err
	}
	var errSend error
	err = conn.Control(func(fd uintptr) { errSend = unix.Sendto(int(fd), packet, 0, &to) })
	return errors.Join(err, os.NewSyscallError("sendto", errSend))
}

// receive returns the IP and TCP headers of the next packet.
func (s *probeSockets) receive(deadline time.Time) ([]byte, error) {
	if err := s.packetSocket.SetReadDeadline(deadline); err != nil {
		return nil, err
	}
	packet := make([]byte, ippacket.IPv6HeaderLen+ippacket.TCPHeaderLen)
	n, err := s.packetSocket.Read(packet)
	return packet[:n], err
}
