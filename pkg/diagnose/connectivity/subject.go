package connectivity

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// PortFilter is the port that a user has named after an address. The zero value selects all ports.
type PortFilter struct {
	port     int32
	protocol string // empty matches any protocol
}

// CutPort splits a command argument such as 192.0.2.1:80 or [2001:db8::1]:53/UDP into address and port. It returns any
// other argument unchanged.
func CutPort(subject string) (rest string, filter PortFilter) {
	text, protocol, _ := strings.Cut(subject, "/")
	addr, err := netip.ParseAddrPort(text)
	if err != nil || addr.Port() == 0 {
		return subject, PortFilter{}
	}
	return addr.Addr().String(), PortFilter{int32(addr.Port()), protocol}
}

// Apply removes the frontends that do not match the filter from a target. If none is left, the port is tested as an open
// port. Apply returns an error if the VIP has no open ports. services is Facts.Services.
func (p PortFilter) Apply(target *Target, services map[string]Service) error {
	if p.port == 0 {
		return nil
	}

	all := model.Map(target.Frontends, (*v1alpha1.Frontend).Ports)
	target.Frontends = slices.DeleteFunc(target.Frontends, func(f *v1alpha1.Frontend) bool {
		otherProtocol := p.protocol != "" && !strings.EqualFold(p.protocol, string(f.Protocol))
		return otherProtocol || p.port < f.Port || p.port > max(f.Port, f.EndPort)
	})

	protocol := corev1.Protocol(cmp.Or(strings.ToUpper(p.protocol), string(target.Listeners.protocolOf(uint16(p.port)))))
	switch service, port := findNodePort(services, target.VIP, p.port, p.protocol); {
	case len(target.Frontends) > 0:
	case !slices.Contains([]corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP}, protocol):
		return fmt.Errorf("invalid protocol %q. Use TCP, UDP or SCTP", p.protocol)
	case vipinfo.HasAllPortsOpen(target.VIP):
		target.addOpenPort(Port{uint16(p.port), model.Protocol(protocol)}, fromUser)
	case service != "":
		return fmt.Errorf("port %d is a nodePort of Service %s, which is only open at the nodes' own addresses. At the VIP, use %s",
			p.port, service, netip.AddrPortFrom(addressOf(target.VIP), uint16(port)))
	default:
		return fmt.Errorf("VIP %s does not have port %s. Specify one of its ports (%s), or only the address", target.VIP.Spec.Address,
			path.Join(fmt.Sprint(p.port), p.protocol), cmp.Or(listNames(all), "it has none"))
	}
	return nil
}

// sshPort is never taken for a port of a VIP, because nearly every host listens on it and allows it.
const sshPort = 22

// Fairlead's own programs listen on the ports from firstOwnPort to lastOwnPort by default.
const firstOwnPort, lastOwnPort = 7473, 7479

// Listeners are the addresses and ports on which the programs of a host wait for clients.
type Listeners []model.Listener

// PortsAt returns the ports of a VIP at which these programs may serve clients, in ascending order.
func (l Listeners) PortsAt(vip netip.Addr) (ports []Port) {
	for _, listener := range l {
		isOwn := listener.Port >= firstOwnPort && listener.Port <= lastOwnPort
		if listensAt(listener, vip) && listener.Port != sshPort && !isOwn {
			ports = append(ports, Port{listener.Port, listener.Proto})
		}
	}

	slices.SortFunc(ports, func(a, b Port) int {
		return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Protocol, b.Protocol))
	})
	return slices.Compact(ports)
}

// BoundElsewhere returns the addresses on which a port's server listens, unless it gets the packets for a VIP.
func (l Listeners) BoundElsewhere(vip netip.Addr, port Port) []netip.Addr {
	if l.serves(vip, port) {
		return nil
	}
	return model.Map(l.on(port), func(listener model.Listener) netip.Addr { return listener.Addr })
}

// listensAt reports whether a socket may get the packets for a VIP. A socket on :: usually gets IPv4, too.
func listensAt(listener model.Listener, vip netip.Addr) bool {
	if listener.Addr.IsUnspecified() {
		return listener.Addr.Is6() || vip.Is4()
	}
	return listener.Addr == vip
}

// on returns the listeners of a port, at any address.
func (l Listeners) on(port Port) Listeners {
	return slices.DeleteFunc(slices.Clone(l), func(listener model.Listener) bool { return Port{listener.Port, listener.Proto} != port })
}

// protocolOf returns UDP if only UDP sockets listen on a port, and otherwise TCP.
func (l Listeners) protocolOf(port uint16) model.Protocol {
	if len(l.on(Port{port, model.TCP})) == 0 && len(l.on(Port{port, model.UDP})) > 0 {
		return model.UDP
	}
	return model.TCP
}

// maxGuessedPorts limits the listening ports that are tested for one VIP.
const maxGuessedPorts = 32

// GuessPorts chooses the ports to test for the targets that have no frontend, and whose ports are all open. These are the
// ports that checked returns, because the VIP's host checks use them, and the ports on which this host listens. If there
// are too many for one test, the last targets get none.
func GuessPorts(targets []*Target, checked func(*v1alpha1.VIP) []Port) {
	total := 0
	for _, target := range targets {
		if len(target.Frontends) == 0 && vipinfo.HasAllPortsOpen(target.VIP) && total < callerCalls {
			target.guessPorts(checked(target.VIP))
			total += len(target.Frontends)
		}
	}
}

func (t *Target) guessPorts(checked []Port) {
	served := t.Listeners.PortsAt(addressOf(t.VIP))
	for _, port := range checked {
		switch {
		case slices.Contains(served, port):
			t.addOpenPort(port, fromHostCheck)
		case len(served) == 0, len(t.Listeners.on(port)) == 0:
			// A port that listens on another address, beside ports that listen on the VIP, is only meant for the check.
			t.addOpenPort(port, fromListener)
		}
	}

	for _, port := range served[:min(len(served), maxGuessedPorts)] {
		t.addOpenPort(port, fromListener)
	}
}

// addOpenPort adds a port without a frontend to the tested ports, unless it is among them.
func (t *Target) addOpenPort(port Port, origin portOrigin) {
	added := port.frontend()
	if slices.ContainsFunc(t.Frontends, added.Overlaps) {
		return
	}

	if t.OpenPorts == nil {
		t.OpenPorts = map[*v1alpha1.Frontend]portOrigin{}
	}
	t.Frontends = append(t.Frontends, added)
	t.OpenPorts[added] = origin
}
