package ipvs

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Counters is what IPVS has counted for a service or a backend since it was added. The In fields count traffic from
// clients, and the Out fields count traffic from backends. Bytes include the IP headers.
type Counters struct{ Connections, PacketsIn, PacketsOut, BytesIn, BytesOut uint64 }

// Plus returns the sum of two counts.
func (c Counters) Plus(more Counters) Counters {
	c.Connections += more.Connections
	c.PacketsIn += more.PacketsIn
	c.PacketsOut += more.PacketsOut
	c.BytesIn += more.BytesIn
	c.BytesOut += more.BytesOut
	return c
}

// BackendCounters are the Counters of a backend, plus its current number of connections. TCP connections that are
// established or in their handshake are Active. Closed connections and UDP flows are Inactive.
type BackendCounters struct {
	Counters
	Active, Inactive uint64
}

// CountEvery is how often the kernel's estimator brings the counters up to date (ip_vs_est.c).
const CountEvery = 2 * time.Second

// Counter reads IPVS statistics through a separate socket, so that it never blocks a Kernel. It does not use the
// moby/ipvs library, whose connection and packet counters have only 32 bits. It is not safe for concurrent use.
type Counter struct {
	netlinkFamily uint16
	socket        *nl.SocketHandle
}

// Further commands and attributes of linux/ip_vs.h.
const (
	cmdGetService = 4
	cmdGetDest    = 8

	attrServiceMark    = 5
	attrServiceStats64 = 12
	attrDestActive     = 7
	attrDestInactive   = 8
	attrDestStats64    = 12

	attrConnections = 1
	attrPacketsIn   = 2
	attrPacketsOut  = 3
	attrBytesIn     = 4
	attrBytesOut    = 5
)

// OpenCounter returns a Counter for the network namespace at the given path, or for the calling thread's if the path is
// empty.
func OpenCounter(namespace string) (*Counter, error) {
	family, err := netlink.GenlFamilyGet("IPVS")
	if err != nil {
		return nil, fmt.Errorf("look up IPVS in generic netlink: %w", err)
	}
	socket, err := openSocket(namespace)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket for the counters of IPVS: %w", err)
	}
	timeout := unix.NsecToTimeval(int64(defaultDeadline))
	if err := socket.Socket.SetReceiveTimeout(&timeout); err != nil {
		_ = socket.Close()
		return nil, fmt.Errorf("limit the wait for the counters of IPVS: %w", err)
	}
	return &Counter{netlinkFamily: family.ID, socket: socket}, nil
}

// Close closes the socket.
func (c *Counter) Close() { _ = c.socket.Close() }

// Key returns a frontend as the kernel knows it: a service with a mark has neither address nor port.
func Key(f model.Frontend) model.Frontend {
	if f.Mark != 0 {
		return model.Frontend{Addr: unspecifiedAddr(f.Addr.Is4()), Mark: f.Mark}
	}
	return f
}

// Services returns the counters of all services, indexed by Key. The kernel replies in several messages, and the
// services can change between them. So a service may be missing from the result if others are removed meanwhile.
func (c *Counter) Services() (map[model.Frontend]Counters, error) {
	all := map[model.Frontend]Counters{}
	err := c.dump(cmdGetService, nil, func(a attributes) {
		is4 := a.uintValue(attrServiceFamily) == unix.AF_INET
		at := a.addrPort(attrServiceAddress, attrServicePort, is4)
		f := model.Frontend{
			Addr: at.Addr(), Port: at.Port(), Proto: protocolNames[uint16(a.uintValue(attrServiceProtocol))],
		}
		if mark := model.Mark(a.uintValue(attrServiceMark)); mark != 0 {
			f = model.Frontend{Addr: unspecifiedAddr(is4), Mark: mark}
		}
		all[f] = countersOf(a[attrServiceStats64])
	})
	if err != nil {
		return nil, fmt.Errorf("read the counters of IPVS services: %w", err)
	}
	return all, nil
}

// Backends returns the counters of the backends of a service. A missing service has none.
func (c *Counter) Backends(f model.Frontend) (map[netip.AddrPort]BackendCounters, error) {
	service := nl.NewRtAttr(attrService|unix.NLA_F_NESTED, nil)
	service.AddRtAttr(attrServiceFamily, nl.Uint16Attr(addressFamily(f.Addr)))
	if f.Mark != 0 {
		service.AddRtAttr(attrServiceMark, nl.Uint32Attr(uint32(f.Mark)))
	} else {
		service.AddRtAttr(attrServiceProtocol, nl.Uint16Attr(protocols[f.Proto]))
		service.AddRtAttr(attrServiceAddress, f.Addr.AsSlice())
		service.AddRtAttr(attrServicePort, bigEndian(f.Port))
	}

	all := map[netip.AddrPort]BackendCounters{}
	err := c.dump(cmdGetDest, service, func(a attributes) {
		is4 := a.uintValue(attrDestFamily) == unix.AF_INET
		all[a.addrPort(attrDestAddress, attrDestPort, is4)] = BackendCounters{
			Counters: countersOf(a[attrDestStats64]), Active: a.uintValue(attrDestActive), Inactive: a.uintValue(attrDestInactive),
		}
	})
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return nil, fmt.Errorf("read the counters of the backends of IPVS service %s: %w", describeFrontend(f), err)
	}
	return all, nil
}

// dump sends a dump command to IPVS, and calls the function each with the attributes of every service or destination in
// the answer.
func (c *Counter) dump(command uint8, about *nl.RtAttr, each func(attributes)) error {
	request := nl.NewNetlinkRequest(int(c.netlinkFamily), unix.NLM_F_DUMP)
	request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_GENERIC: c.socket}
	request.AddData(&nl.Genlmsg{Command: command, Version: 1})
	if about != nil {
		request.AddData(about)
	}

	err := request.ExecuteIter(unix.NETLINK_GENERIC, 0, func(message []byte) bool {
		top := parseAttributes(message[min(len(message), nl.SizeofGenlmsg):])
		if command == cmdGetService {
			each(parseAttributes(top[attrService]))
		} else {
			each(parseAttributes(top[attrDest]))
		}
		return true
	})

	if errors.Is(err, nl.ErrDumpInterrupted) {
		// The services changed during the dump. Callers accept an incomplete result.
		return nil
	}
	return err
}

// attributes holds the values of netlink attributes, indexed by type. Types above attrServiceStats64 are not needed.
type attributes [attrServiceStats64 + 1][]byte

func parseAttributes(data []byte) (a attributes) {
	list, _ := nl.ParseRouteAttr(data) // after a parse error, all attributes count as missing
	for _, item := range list {
		if kind := int(item.Attr.Type & nl.NLA_TYPE_MASK); kind < len(a) {
			a[kind] = item.Value
		}
	}
	return a
}

// uintValue returns an attribute of any size, or 0 if it is missing.
func (a *attributes) uintValue(kind int) uint64 {
	switch value := a[kind]; len(value) {
	case 2:
		return uint64(binary.NativeEndian.Uint16(value))
	case 4:
		return uint64(binary.NativeEndian.Uint32(value))
	case 8:
		return binary.NativeEndian.Uint64(value)
	}
	return 0
}

// addrPort combines an address attribute and a port attribute. The kernel sends 16 bytes for an address of either
// family.
func (a *attributes) addrPort(address, port int, is4 bool) netip.AddrPort {
	if len(a[address]) != 16 || len(a[port]) != 2 {
		return netip.AddrPort{}
	}
	addr := netip.AddrFrom16([16]byte(a[address]))
	if is4 {
		addr = netip.AddrFrom4([4]byte(a[address]))
	}
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(a[port]))
}

func countersOf(stats []byte) Counters {
	a := parseAttributes(stats)
	return Counters{
		Connections: a.uintValue(attrConnections),
		PacketsIn:   a.uintValue(attrPacketsIn), PacketsOut: a.uintValue(attrPacketsOut),
		BytesIn: a.uintValue(attrBytesIn), BytesOut: a.uintValue(attrBytesOut),
	}
}
