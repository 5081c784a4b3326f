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
// port. Apply returns an error if the VIP has no open ports.
func (p PortFilter) Apply(target *Target) error {
	if p.port == 0 {
		return nil
	}
	all := model.Map(target.Frontends, (*v1alpha1.Frontend).Ports)
	target.Frontends = slices.DeleteFunc(target.Frontends, func(f *v1alpha1.Frontend) bool {
		otherProtocol := p.protocol != "" && !strings.EqualFold(p.protocol, string(f.Protocol))
		return otherProtocol || p.port < f.Port || p.port > max(f.Port, f.EndPort)
	})
	protocol := corev1.Protocol(cmp.Or(strings.ToUpper(p.protocol), "TCP"))
	isOpen := slices.ContainsFunc(target.VIP.Spec.Owners, func(o v1alpha1.Owner) bool { return o.OpenPorts })
	switch {
	case len(target.Frontends) > 0:
	case !slices.Contains([]corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP}, protocol):
		return fmt.Errorf("invalid protocol %q. Use TCP, UDP or SCTP", p.protocol)
	case isOpen:
		target.Frontends = []*v1alpha1.Frontend{{Port: p.port, Protocol: protocol}}
		target.OpenPort = true
	default:
		return fmt.Errorf("VIP %s does not have port %s. Specify one of its ports (%s), or only the address", target.VIP.Spec.Address,
			path.Join(fmt.Sprint(p.port), p.protocol), cmp.Or(listNames(all), "it has none"))
	}
	return nil
}
