package netif

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// indexedBinding is a binding with the index of its interface.
type indexedBinding struct {
	model.Binding
	ifIndex int
	// anchor is set if the address is hidden from Cilium: see cilium.go.
	anchor netip.Addr
	// form is set only for a VIP in Layer 2 mode.
	form form
}

// peer returns the address by which the kernel decides whether an IPv4 address is a secondary one.
func (a indexedBinding) peer() netip.Addr { return cmp.Or(a.anchor, a.Addr) }

// writesAtOnce is the maximum number of requests in one netlink datagram. The kernel may answer each request with an
// error, which takes about 1 kB of the socket's 208 kB receive buffer. A larger batch could overflow the buffer, and
// the responses to later writes would be lost too.
const writesAtOnce = 64

// openWriteSocket opens the netlink socket that Kernel.writeAddresses uses.
func openWriteSocket() (*nl.NetlinkSocket, error) {
	socket, err := nl.Subscribe(unix.NETLINK_ROUTE) // without multicast groups
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket to write addresses: %w", err)
	}
	timeout := unix.NsecToTimeval(callTimeout.Nanoseconds())
	if err := socket.SetReceiveTimeout(&timeout); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("set the timeout of a netlink socket: %w", err)
	}
	return socket, nil
}

// addressOp is a kind of netlink request that write sends for each address of a list.
type addressOp struct {
	errorFormat   string // format of the error text, such as "bind %s on %s"
	newRequest    func(indexedBinding) *nl.NetlinkRequest
	ignoredErrors []error // errors of the kernel that count as success
}

// addAddressOp adds addresses for a lifetime. It fails with EEXIST if an address exists.
func addAddressOp(lifetime time.Duration) addressOp {
	return addressOp{errorFormat: "bind %s on %s", newRequest: func(a indexedBinding) *nl.NetlinkRequest {
		return addAddressRequest(a, lifetime, unix.NLM_F_EXCL)
	}}
}

// replaceAddressOp adds addresses for a lifetime, or sets the lifetime of existing addresses.
func replaceAddressOp(lifetime time.Duration) addressOp {
	return addressOp{errorFormat: "bind %s on %s", newRequest: func(a indexedBinding) *nl.NetlinkRequest {
		return addAddressRequest(a, lifetime, unix.NLM_F_REPLACE)
	}}
}

// removeOp removes addresses.
var removeOp = addressOp{errorFormat: "unbind %s from %s", newRequest: removeAddressRequest,
	ignoredErrors: []error{unix.EADDRNOTAVAIL, unix.ENODEV}}

// deleteNeighbourOp removes the neighbour entries of addresses.
var deleteNeighbourOp = addressOp{errorFormat: "forget the neighbour %s on %s",
	newRequest:    func(a indexedBinding) *nl.NetlinkRequest { return neighbourRequest(a, unix.RTM_DELNEIGH, 0) },
	ignoredErrors: []error{unix.ENOENT}}

// writeAddresses sends the operation's netlink request for each address, in batches, and returns the errors by address.
func (k *Kernel) writeAddresses(addresses []indexedBinding, op addressOp) map[netip.Addr]error {
	k.writeMu.Lock()
	defer k.writeMu.Unlock()
	failed := map[netip.Addr]error{}
	for chunk := range slices.Chunk(addresses, writesAtOnce) {
		if err := k.writeBatch(chunk, op, failed); err != nil {
			for _, a := range chunk {
				failed[a.Addr] = op.wrapError(a.Binding, err)
			}
		}
	}
	return failed
}

// writeBatch sends one netlink message for each address, all in one datagram, and records the kernel's errors in
// failed. The kernel processes the messages in order and responds only to those that fail. So the last message requests
// an acknowledgement, which shows that the kernel has finished. If writeBatch itself returns an error, it is unknown
// which messages took effect.
func (k *Kernel) writeBatch(addresses []indexedBinding, op addressOp, failed map[netip.Addr]error) error {
	messages := make([][]byte, len(addresses))
	numbers := make([]uint32, len(addresses))
	last := len(addresses) - 1
	for i, a := range addresses {
		request := op.newRequest(a)
		if i == last {
			request.Flags |= unix.NLM_F_ACK
		}
		numbers[i] = request.Seq
		messages[i] = request.Serialize()
	}

	if err := unix.Sendto(k.batchSocket.GetFd(), slices.Concat(messages...), 0,
		&unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fmt.Errorf("send %d addresses to the kernel: %w", len(addresses), err)
	}

	for {
		answers, _, err := k.batchSocket.Receive()
		if err != nil {
			return fmt.Errorf("wait for the kernel to take %d addresses: %w", len(addresses), err)
		}
		for _, answer := range answers {
			i := slices.Index(numbers, answer.Header.Seq) // -1 for a late answer to an earlier request
			if i < 0 || answer.Header.Type != unix.NLMSG_ERROR {
				continue
			}
			code := syscall.Errno(-int32(nl.NativeEndian().Uint32(answer.Data)))
			if code != 0 && !slices.Contains(op.ignoredErrors, error(code)) {
				failed[addresses[i].Addr] = op.wrapError(addresses[i].Binding, code)
			}
			if i == last {
				return nil
			}
		}
	}
}

// addAddressRequest returns the netlink message that adds an address (rtnetlink(7)). The parameter existing decides
// what happens if the address already exists: NLM_F_EXCL makes the request fail, and NLM_F_REPLACE updates the address.
func addAddressRequest(a indexedBinding, lifetime time.Duration, existing int) *nl.NetlinkRequest {
	// The preferred lifetime stays 0, so that the kernel does not choose an IPv6 VIP as source address.
	life := nl.IfaCacheInfo{IfaCacheinfo: unix.IfaCacheinfo{Valid: uint32(ceilSeconds(lifetime))}}
	request := nl.NewNetlinkRequest(unix.RTM_NEWADDR, unix.NLM_F_CREATE|existing)
	body := append(make([]byte, 0, maxAddressMessage), addressHeader(a).Serialize()...)
	body = appendAttribute(body, unix.IFA_LOCAL, a.Addr.AsSlice())
	body = appendAttribute(body, unix.IFA_ADDRESS, a.peer().AsSlice())
	body = appendAttribute(body, unix.IFA_FLAGS, nl.Uint32Attr(unix.IFA_F_NODAD|unix.IFA_F_NOPREFIXROUTE))
	if a.form == unlisted {
		var label [unix.IFNAMSIZ]byte
		copy(label[:], a.Interface)
		body = appendAttribute(body, unix.IFA_LABEL, label[:])
	}
	request.RawData = appendAttribute(body, unix.IFA_CACHEINFO, life.Serialize())
	return request
}

// maxAddressMessage is the size of the message from addAddressRequest for IPv6, without the netlink header.
const maxAddressMessage = 76

// appendAttribute appends a netlink attribute whose size is a multiple of four. Unlike nl.NewRtAttr it does not
// allocate, which matters because each VIP is written every second.
func appendAttribute(message []byte, kind uint16, value []byte) []byte {
	message = binary.NativeEndian.AppendUint16(message, uint16(unix.SizeofRtAttr+len(value)))
	message = binary.NativeEndian.AppendUint16(message, kind)
	return append(message, value...)
}

// removeAddressRequest returns the message that removes exactly the /32 or /128 that addAddressRequest has added.
// Without IFA_ADDRESS the kernel ignores the prefix length. The kernel would then remove the first equal IPv4 address,
// perhaps the node's own.
func removeAddressRequest(a indexedBinding) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(unix.RTM_DELADDR, 0)
	request.AddData(addressHeader(a))
	request.AddData(nl.NewRtAttr(unix.IFA_LOCAL, a.Addr.AsSlice()))
	request.AddData(nl.NewRtAttr(unix.IFA_ADDRESS, a.peer().AsSlice()))
	return request
}

// neighbourRequest returns a message about the neighbour entry of an address. The message type decides
// whether the kernel adds or removes the entry. The flags are NTF_* of rtnetlink(7).
func neighbourRequest(a indexedBinding, message int, flags uint8) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(message, 0)
	if message == unix.RTM_NEWNEIGH {
		request.Flags |= unix.NLM_F_CREATE | unix.NLM_F_REPLACE
	}
	request.AddData(&netlink.Ndmsg{
		Family: uint8(addressFamily(a.Addr)), Index: uint32(a.ifIndex), State: netlink.NUD_PERMANENT,
		Flags: flags,
	})
	request.AddData(nl.NewRtAttr(unix.NDA_DST, a.Addr.AsSlice()))
	return request
}

func addressFamily(addr netip.Addr) int {
	if addr.Is6() {
		return unix.AF_INET6
	}
	return unix.AF_INET
}

func addressHeader(a indexedBinding) *nl.IfAddrmsg {
	message := nl.NewIfAddrmsg(addressFamily(a.Addr))
	message.Prefixlen = uint8(a.Addr.BitLen())
	message.Index = uint32(a.ifIndex)
	if a.anchor.IsValid() {
		message.Scope = unix.RT_SCOPE_NOWHERE
	}
	return message
}

// ceilSeconds rounds up to whole seconds, at least 1.
func ceilSeconds(d time.Duration) int {
	return max(1, int((d+time.Second-1)/time.Second))
}

func (o addressOp) wrapError(b model.Binding, err error) error {
	err = fmt.Errorf(o.errorFormat+": %w", b.Addr, b.Interface, err)
	switch {
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("%w: CAP_NET_ADMIN is missing (add NET_ADMIN to the container's "+
			"capabilities)", err)
	case b.Addr.Is6() && (errors.Is(err, unix.EACCES) || errors.Is(err, unix.EOPNOTSUPP)):
		return fmt.Errorf("%w, because IPv6 is disabled on the interface. Run sysctl -w net.ipv6.conf.%s.disable_ipv6=0", err,
			b.Interface)
	default:
		return err
	}
}
