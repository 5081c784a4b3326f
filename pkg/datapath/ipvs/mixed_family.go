package ipvs

import (
	"encoding/binary"
	"fmt"

	"github.com/moby/ipvs"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// mixedFamilyHandle extends the handle of the moby/ipvs library so that it can write a destination whose address family
// differs from the service's, for example for an IPv6 service with a tunnel over IPv4. The library does not send the
// destination's family, so the kernel would read 10.0.0.1 as the IPv6 address a00:1::.
type mixedFamilyHandle struct {
	*ipvs.Handle
	netlinkFamily uint16 // generic netlink family of IPVS; 0 until the first write
	socket        *nl.SocketHandle
}

// openHandle opens the sockets in the network namespace at a path. If the path is empty, it uses
// the namespace of the calling thread.
func openHandle(namespace string) (handle, error) {
	library, err := ipvs.New(namespace)
	if err != nil {
		return nil, err
	}
	socket, err := openSocket(namespace)
	if err != nil {
		library.Close()
		return nil, err
	}
	return &mixedFamilyHandle{Handle: library, socket: socket}, nil
}

// openSocket opens a socket for generic netlink, in the same namespace as openHandle.
func openSocket(namespace string) (_ *nl.SocketHandle, err error) {
	ns := netns.None()
	if namespace != "" {
		ns, err = netns.GetFromPath(namespace)
		if err != nil {
			return nil, err
		}
		defer func() { _ = ns.Close() }() // a close error is harmless, because the file was only read
	}
	socket, err := nl.SubscribeAt(ns, netns.None(), unix.NETLINK_GENERIC)
	if err != nil {
		return nil, err
	}
	return &nl.SocketHandle{Socket: socket}, nil
}

func (h *mixedFamilyHandle) Close() {
	h.Handle.Close()
	_ = h.socket.Close()
}

func (h *mixedFamilyHandle) NewDestination(s *ipvs.Service, d *ipvs.Destination) error {
	if d.AddressFamily == s.AddressFamily {
		return h.Handle.NewDestination(s, d)
	}
	return h.WriteDestinations(s, []destinationWrite{{AddBackend, d}})
}

func (h *mixedFamilyHandle) UpdateDestination(s *ipvs.Service, d *ipvs.Destination) error {
	if d.AddressFamily == s.AddressFamily {
		return h.Handle.UpdateDestination(s, d)
	}
	return h.WriteDestinations(s, []destinationWrite{{EditBackend, d}})
}

func (h *mixedFamilyHandle) DelDestination(s *ipvs.Service, d *ipvs.Destination) error {
	if d.AddressFamily == s.AddressFamily {
		return h.Handle.DelDestination(s, d)
	}
	return h.WriteDestinations(s, []destinationWrite{{DeleteBackend, d}})
}

// Commands and attributes of the generic netlink interface of IPVS (linux/ip_vs.h).
const (
	cmdNewDest = 5
	cmdSetDest = 6
	cmdDelDest = 7

	// The top-level attributes of a command.
	attrService = 1
	attrDest    = 2

	attrServiceFamily   = 1
	attrServiceProtocol = 2
	attrServiceAddress  = 3
	attrServicePort     = 4

	attrDestAddress    = 1
	attrDestPort       = 2
	attrDestForwarding = 3
	attrDestWeight     = 4
	attrDestUpper      = 5
	attrDestLower      = 6
	attrDestFamily     = 11
)

var destinationCommands = map[Op]uint8{AddBackend: cmdNewDest, EditBackend: cmdSetDest, DeleteBackend: cmdDelDest}

// WriteDestinations sends all writes in one datagram, and returns the first error. The kernel has made them when the
// system call returns.
func (h *mixedFamilyHandle) WriteDestinations(s *ipvs.Service, writes []destinationWrite) error {
	if h.netlinkFamily == 0 {
		family, err := netlink.GenlFamilyGet("IPVS")
		if err != nil {
			return fmt.Errorf("look up IPVS in generic netlink: %w", err)
		}
		h.netlinkFamily = family.ID
	}

	var datagram []byte
	var request *nl.NetlinkRequest
	for i, write := range writes {
		request = nl.NewNetlinkRequest(int(h.netlinkFamily), 0)
		if i == len(writes)-1 {
			request.Flags |= unix.NLM_F_ACK // the kernel answers the others only if they fail
		}
		request.AddData(&nl.Genlmsg{Command: destinationCommands[write.op], Version: 1})
		request.AddData(serviceAttribute(s))
		request.AddData(destinationAttribute(write.destination))
		datagram = append(datagram, request.Serialize()...)
	}
	if err := unix.Sendto(h.socket.Socket.GetFd(), datagram, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	return h.firstErrorUpTo(request.Seq)
}

// firstErrorUpTo reads the kernel's answers up to that for the request with a sequence number.
func (h *mixedFamilyHandle) firstErrorUpTo(last uint32) (first error) {
	for {
		answers, _, err := h.socket.Socket.Receive()
		if err != nil {
			return err
		}
		for _, answer := range answers {
			if code := int32(binary.NativeEndian.Uint32(answer.Data)); code != 0 && first == nil {
				first = unix.Errno(-code)
			}
			if answer.Header.Seq == last {
				return first
			}
		}
	}
}

func destinationAttribute(d *ipvs.Destination) *nl.RtAttr {
	dest := nl.NewRtAttr(attrDest|unix.NLA_F_NESTED, nil)
	dest.AddRtAttr(attrDestAddress, d.Address)
	dest.AddRtAttr(attrDestPort, bigEndian(d.Port))
	dest.AddRtAttr(attrDestForwarding, nl.Uint32Attr(d.ConnectionFlags))
	dest.AddRtAttr(attrDestWeight, nl.Uint32Attr(uint32(d.Weight)))
	dest.AddRtAttr(attrDestUpper, nl.Uint32Attr(d.UpperThreshold))
	dest.AddRtAttr(attrDestLower, nl.Uint32Attr(d.LowerThreshold))
	dest.AddRtAttr(attrDestFamily, nl.Uint16Attr(d.AddressFamily))
	return dest
}

// serviceAttribute names a virtual service: by its firewall mark if it has one, or else by its address.
func serviceAttribute(s *ipvs.Service) *nl.RtAttr {
	service := nl.NewRtAttr(attrService|unix.NLA_F_NESTED, nil)
	service.AddRtAttr(attrServiceFamily, nl.Uint16Attr(s.AddressFamily))
	if s.FWMark != 0 {
		service.AddRtAttr(attrServiceMark, nl.Uint32Attr(s.FWMark))
		return service
	}
	service.AddRtAttr(attrServiceProtocol, nl.Uint16Attr(s.Protocol))
	service.AddRtAttr(attrServiceAddress, s.Address)
	service.AddRtAttr(attrServicePort, bigEndian(s.Port))
	return service
}

func bigEndian(port uint16) []byte { return binary.BigEndian.AppendUint16(nil, port) }
