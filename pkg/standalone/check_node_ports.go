package standalone

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/version"
)

// The checks in this file find backends that are NodePorts or hostPorts of this host. When IPVS picks a backend on one
// of the host's own addresses, it delivers the connection directly to a local socket, and skips the DNAT rules that
// implement those ports. So such a backend fails for clients while this host holds the VIP. Health checks do go through
// the DNAT rules, so they still report the backend as up.

// The default of the API server's --service-node-port-range.
const firstNodePort, lastNodePort = 30000, 32767

// ownPortTimeout limits a connection to this host.
const ownPortTimeout = 2 * time.Second

// portState says what serves a port of this host.
type portState int

const (
	portSilent portState = iota
	portListens
	portTranslated // the port accepts connections without a listening socket, so it must be DNAT
)

// findNodePorts finds the backends on this host that are NodePorts or host ports, or look like NodePorts.
func (c *Content) findNodePorts(
	ctx context.Context, own []netip.Addr, probe func(context.Context, corev1.Protocol, netip.AddrPort) portState,
) (findings []sysctl.Finding) {
	for _, vip := range c.VIPs {
		if mayHold := lbyaml.HostFilter(c.Order[vip.Name]).Includes(own); !mayHold {
			continue
		}

		addr := netip.MustParseAddr(vip.Spec.Address)
		for _, frontend := range vip.Spec.Frontends {
			backends := c.backendsOf(frontend)
			i := slices.IndexFunc(backends, func(b netip.AddrPort) bool { return b.Addr().Is4() == addr.Is4() && slices.Contains(own, b.Addr()) })
			// Skip the frontend if no backend is on this host, or if it uses direct server return (DSR). With DSR,
			// packets go through the DNAT rules of other programs before they reach IPVS, so the problem does not
			// apply.
			if i < 0 || asksForDSR(frontend) {
				continue
			}

			backend, name := backends[i], netip.AddrPortFrom(addr, uint16(frontend.Port))
			finding := sysctl.Finding{
				What: "frontend " + name.String(), Why: "the host that holds a VIP cannot forward to its own NodePorts and hostPorts",
				Remedy: "run the server on the host network, or remove the frontend and set openPorts to true. " +
					"That opens all ports of the host at the VIP, so close the others in the firewall " +
					version.LinkDocs("(docs/tasks/control-plane.md#ingress-on-the-same-address)"),
			}
			switch state := probe(ctx, frontend.Protocol, backend); {
			case state == portTranslated:
				finding.State = sysctl.NeedsYou
				finding.Detail = fmt.Sprintf("backend %s is a NodePort or hostPort, so connections to it fail while this "+
					"host holds the VIP", backend)
			case state == portSilent && backend.Port() >= firstNodePort && backend.Port() <= lastNodePort:
				finding.State = sysctl.Note
				finding.Detail = fmt.Sprintf("nothing is listening on backend %s. If it is a NodePort, connections to it will fail while "+
					"this host holds the VIP", backend)
			default:
				continue
			}
			findings = append(findings, finding)
		}
	}
	return findings
}

// backendsOf returns the backends of a frontend.
func (c *Content) backendsOf(f v1alpha1.Frontend) (backends []netip.AddrPort) {
	if f.Backends == nil {
		return nil
	}

	port := uint16(cmp.Or(f.Backends.Port, f.Port))
	for _, text := range f.Backends.Addresses {
		if backend, err := netip.ParseAddrPort(text); err == nil {
			backends = append(backends, backend)
		} else if addr, err := netip.ParseAddr(text); err == nil {
			backends = append(backends, netip.AddrPortFrom(addr, port))
		}
	}

	if f.Backends.Kind != v1alpha1.BackendNodes {
		return backends
	}
	for _, host := range c.Hosts {
		for _, addr := range host.Addresses {
			backends = append(backends, netip.AddrPortFrom(addr, port))
		}
	}
	return backends
}

// ownPorts probes the ports of this host. It is a function that returns the listening sockets.
type ownPorts func() connectivity.Listeners

// newOwnPorts reads the sockets only once, because a file may have hundreds of local backends.
func newOwnPorts() ownPorts {
	return sync.OnceValue(readListeners)
}

// probe checks whether a socket listens on a port. If no TCP socket does, it connects to the port to find out whether a
// DNAT rule serves it.
func (listeners ownPorts) probe(ctx context.Context, protocol corev1.Protocol, at netip.AddrPort) portState {
	if slices.ContainsFunc(listeners(), func(l model.Listener) bool { return l.Port == at.Port() && l.Proto == model.Protocol(protocol) }) {
		return portListens
	}

	ctx, cancel := context.WithTimeout(ctx, ownPortTimeout)
	defer cancel()
	if protocol == corev1.ProtocolTCP && nodeping.TCP(at.Port())(ctx, nodeping.Path{}, at.Addr()) == nodeping.Program {
		return portTranslated
	}
	return portSilent
}
