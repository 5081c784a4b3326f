package ipvs

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Flags of a service (linux/ip_vs.h): IP_VS_SVC_F_PERSISTENT and IP_VS_SVC_F_HASHED. The kernel
// sets IP_VS_SVC_F_HASHED on all services in its table.
const (
	flagPersistent uint32 = 0x01
	flagHashed     uint32 = 0x02
)

// forwardings maps the forwarding methods to the connection flags of a destination, within
// IP_VS_CONN_F_FWD_MASK.
var forwardings = map[model.Forwarding]uint32{
	model.Masquerade: ipvs.ConnectionFlagMasq, model.Direct: ipvs.ConnectionFlagDirectRoute,
	model.Tunnel: ipvs.ConnectionFlagTunnel,
}

// These are the netmasks of a virtual service. With session persistence, IPVS treats all clients within the netmask as
// one client. Fairlead always uses the whole client address. For IPv4 the value is a mask. For IPv6 it is a prefix
// length, and the kernel accepts only 1 to 128.
const (
	netmask4 uint32 = 0xffffffff
	netmask6 uint32 = 128
)

var protocols = map[model.Protocol]uint16{
	model.TCP: unix.IPPROTO_TCP, model.UDP: unix.IPPROTO_UDP, model.SCTP: unix.IPPROTO_SCTP,
}

var protocolNames = map[uint16]model.Protocol{
	unix.IPPROTO_TCP: model.TCP, unix.IPPROTO_UDP: model.UDP, unix.IPPROTO_SCTP: model.SCTP,
}

// toService converts a virtual service to the kernel's form. The scheduler and the persistence matter only
// for writes.
func toService(vs model.VirtualService) (*ipvs.Service, error) {
	f, s := vs.Frontend, vs.Scheduler
	proto, ok := protocols[f.Proto]
	if !ok && f.Mark == 0 {
		return nil, fmt.Errorf("frontend %s has protocol %q, but IPVS only supports TCP, UDP and SCTP",
			describeFrontend(f), f.Proto)
	}
	if !f.Addr.IsValid() || f.Addr.Is4In6() || f.Addr.Zone() != "" {
		return nil, fmt.Errorf("frontend %s has no plain IPv4 or IPv6 address", describeFrontend(f))
	}

	service := &ipvs.Service{
		AddressFamily: addressFamily(f.Addr), Netmask: netmask4,
		Address: f.Addr.AsSlice(), Port: f.Port, Protocol: proto,
		SchedName: s.Name, Flags: s.Flags,
	}
	if vs.Persistence > 0 {
		service.Flags |= flagPersistent
		service.Timeout = vs.Persistence
	}
	if f.Addr.Is6() {
		service.Netmask = netmask6
	}
	if f.Mark != 0 {
		service.FWMark = uint32(f.Mark)
	}
	return service, nil
}

func addressFamily(addr netip.Addr) uint16 {
	if addr.Is4() {
		return unix.AF_INET
	}
	return unix.AF_INET6
}

func toDestination(b model.Backend) *ipvs.Destination {
	return &ipvs.Destination{
		AddressFamily: addressFamily(b.Addr.Addr()),
		Address:       b.Addr.Addr().AsSlice(), Port: b.Addr.Port(),
		Weight: int(b.Weight), ConnectionFlags: forwardings[b.Forwarding],
		UpperThreshold: b.MaxConnections,
	}
}

// fromService converts a service that was read from the kernel. It returns false for a service with another program's
// firewall mark, and for unknown protocols. The kernel does not store a VIP for a service with a firewall mark, so the
// result has the unspecified address until the function Named fills in the VIP.
func fromService(s *ipvs.Service) (model.VirtualService, bool) {
	addr, valid := netip.AddrFromSlice(s.Address)
	proto, supported := protocolNames[s.Protocol]
	frontend := model.Frontend{Addr: addr, Port: s.Port, Proto: proto}
	if mark := model.Mark(s.FWMark); mark != 0 {
		valid = mark.IsOurs()
		supported = true
		frontend = model.Frontend{Addr: unspecifiedAddr(s.AddressFamily == unix.AF_INET), Mark: mark}
	}
	if !valid || !supported {
		return model.VirtualService{}, false
	}

	vs := model.VirtualService{
		Frontend: frontend,
		Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: s.SchedName,
			Flags: s.Flags &^ (flagHashed | flagPersistent)}},
	}
	if s.Flags&flagPersistent != 0 {
		vs.Persistence = s.Timeout
	}
	return vs, true
}

// unspecifiedAddr returns the address that stands for an unknown VIP.
func unspecifiedAddr(is4 bool) netip.Addr {
	if is4 {
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// Named returns a sorted copy of the virtual services in have, with the frontends of fwmark services filled in. The
// kernel knows such a service only by its mark, so Named copies the frontend from the service in want with the same
// mark. A service whose mark is not wanted keeps the unspecified address. Named drops repeated services, which the
// kernel lists if another program adds a service meanwhile, and which Diff would delete.
func Named(have, want []model.VirtualService) []model.VirtualService {
	names := map[model.Frontend]model.Frontend{}
	for i := range want {
		if f := want[i].Frontend; f.Mark != 0 {
			names[Key(f)] = f
		}
	}
	named := slices.Clone(have)
	for i := range named {
		if name, known := names[named[i].Frontend]; known {
			named[i].Frontend = name
		}
	}
	return slices.CompactFunc(model.Sorted(named, model.CompareVirtualServices),
		func(a, b model.VirtualService) bool { return a.Frontend == b.Frontend })
}

func fromConnectionFlags(flags uint32) model.Forwarding {
	for forwarding, flag := range forwardings {
		if flags&ipvs.ConnectionFlagFwdMask == flag {
			return forwarding
		}
	}
	return otherForwarding
}

// otherForwarding stands for the IPVS forwarding methods that Fairlead never uses: bypass and local node.
const otherForwarding model.Forwarding = 255

// fromDestinations converts the destinations of a service to backends, in the same order. Converting the weight to uint16
// loses nothing, because the moby/ipvs library reads only 16 bits of it.
func fromDestinations(destinations []*ipvs.Destination) []model.Backend {
	if len(destinations) == 0 {
		return nil
	}
	backends := make([]model.Backend, 0, len(destinations))
	for _, d := range destinations {
		if addr, ok := netip.AddrFromSlice(d.Address); ok {
			backends = append(backends, model.Backend{
				Addr: netip.AddrPortFrom(addr, d.Port), Weight: uint16(d.Weight),
				MaxConnections: d.UpperThreshold,
				Forwarding:     fromConnectionFlags(d.ConnectionFlags),
			})
		}
	}
	return backends
}
