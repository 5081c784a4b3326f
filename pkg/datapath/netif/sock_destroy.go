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

// Offsets in struct inet_diag_msg (linux/inet_diag.h). The library's SocketDestroy knows only IPv4. It also names no
// cookie, so that it could hit a listener.
const (
	diagID, diagIDEnd             = 4, 52
	diagLocalPort, diagRemotePort = 4, 6
	diagLocal, diagRemote         = 8, 24
	diagUser, diagInode           = 64, 68
	diagLength                    = 72
)

// waitingStates are those in which a program may wait for data.
const waitingStates = 1<<netlink.TCP_ESTABLISHED | 1<<netlink.TCP_FIN_WAIT1 | 1<<netlink.TCP_FIN_WAIT2

// DestroySockets aborts the matching TCP sockets of the calling thread's network namespace, as ss --kill does. The error
// is errors.ErrUnsupported if the kernel lacks tcp_diag or CONFIG_INET_DIAG_DESTROY.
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
			case errors.Is(err, unix.EOPNOTSUPP): // Linux 5.10 also says so for a socket that was closed meanwhile
				refusal = err
			case !errors.Is(err, unix.ENOENT): // its program may have closed it meanwhile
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
		if len(message) >= diagLength && hasProgram(message) && match(parseSocket(family, message)) {
			ids = append(ids, bytes.Clone(message[diagID:diagIDEnd]))
		}
		return true
	})
	return ids, err
}

// hasProgram is false for a socket that its program has closed.
func hasProgram(message []byte) bool { return binary.NativeEndian.Uint32(message[diagInode:]) != 0 }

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
