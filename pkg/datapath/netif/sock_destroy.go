package netif

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Offsets in struct inet_diag_msg (linux/inet_diag.h). This file builds its own requests instead of calling
// netlink.SocketDestroy. That function supports only IPv4, and does not pass the cookie that identifies a socket, so it
// could destroy a listening socket by mistake.
const (
	diagID, diagIDEnd             = 4, 52
	diagLocalPort, diagRemotePort = 4, 6
	diagLocal, diagRemote         = 8, 24
	diagUser, diagInode           = 64, 68
	diagLength                    = 72
)

// waitingStates are the TCP states in which a program may be waiting for data on a socket.
const waitingStates = 1<<netlink.TCP_ESTABLISHED | 1<<netlink.TCP_FIN_WAIT1 | 1<<netlink.TCP_FIN_WAIT2

// DestroySockets aborts the matching TCP sockets of the calling thread's network namespace, as ss --kill does. The
// error is errors.ErrUnsupported if the kernel does not have tcp_diag or CONFIG_INET_DIAG_DESTROY.
func DestroySockets(match func(model.Socket) bool) (destroyed int, err error) {
	var refusal error
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		ids, err := findSockets(family, match)
		if errors.Is(err, unix.ENOENT) {
			return destroyed, errors.ErrUnsupported
		} else if err != nil {
			return destroyed, fmt.Errorf("list the TCP sockets: %w", err)
		}

		for _, id := range ids {
			_, err := diagRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK, family, id).Execute(unix.NETLINK_SOCK_DIAG, 0)
			switch {
			case err == nil:
				destroyed++
			// EOPNOTSUPP usually means that the kernel cannot destroy sockets, but Linux 5.10 also returns it for a
			// socket that was closed meanwhile. So this error is returned only if no socket was destroyed at all.
			case errors.Is(err, unix.EOPNOTSUPP):
				refusal = err
			// ENOENT is not an error, because the socket's owner may have closed it meanwhile.
			case !errors.Is(err, unix.ENOENT):
				return destroyed, fmt.Errorf("destroy a TCP socket: %w", err)
			}
		}
	}

	if destroyed == 0 && refusal != nil {
		return 0, fmt.Errorf("destroy a TCP socket: %w", refusal)
	}
	return destroyed, nil
}

func findSockets(family byte, match func(model.Socket) bool) (ids [][]byte, err error) {
	request := diagRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, family, make([]byte, diagIDEnd-diagID))
	err = request.ExecuteIter(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY, func(message []byte) bool {
		if len(message) >= diagLength && isOpenByProcess(message) && match(parseSocket(family, message)) {
			ids = append(ids, bytes.Clone(message[diagID:diagIDEnd]))
		}
		return true
	})
	return ids, err
}

// isOpenByProcess reports whether a process still has the socket open. A closed socket has inode 0.
func isOpenByProcess(message []byte) bool {
	return binary.NativeEndian.Uint32(message[diagInode:]) != 0
}

// diagRequest returns a struct inet_diag_req_v2.
func diagRequest(kind, flags int, family byte, id []byte) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddRawData(binary.NativeEndian.AppendUint32([]byte{family, unix.IPPROTO_TCP, 0, 0}, waitingStates))
	request.AddRawData(id)
	return request
}

func parseSocket(family byte, message []byte) model.Socket {
	endpoint := func(addrAt, portAt int) netip.AddrPort {
		addr := netip.AddrFrom16([16]byte(message[addrAt:])).Unmap() // Java uses IPv6 sockets for IPv4, too
		if family == unix.AF_INET {
			addr = netip.AddrFrom4([4]byte(message[addrAt:]))
		}
		return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(message[portAt:]))
	}
	return model.Socket{
		Local: endpoint(diagLocal, diagLocalPort), Remote: endpoint(diagRemote, diagRemotePort),
		User: binary.NativeEndian.Uint32(message[diagUser:]),
	}
}
