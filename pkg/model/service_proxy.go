package model

import (
	"net/netip"
	"slices"
)

// KubeProxyDevice exists only if kube-proxy runs in ipvs mode (pkg/proxy/ipvs/proxier.go, defaultDummyDevice).
// It has the addresses of Services.
const KubeProxyDevice = "kube-ipvs0"

// HostPortRedirect is how a frontend with forwarding ServiceProxy reaches the service proxy if a pod has a hostPort
// with the same number: by its NodePort. For an OwnBackend that is a host port, Node and NodePort name that backend.
type HostPortRedirect struct {
	Frontend
	// NodePort is 0 if the Service has none.
	NodePort uint16

	// The datapath fills in the remaining fields.

	// Node is the address for the NodePort.
	Node netip.Addr
	// HostPortPods are the pods behind the host ports, unless they serve the VIP, too.
	HostPortPods []netip.Addr
}

// UsesServiceProxy reports whether the service proxy takes the connections of a frontend. The VIP may be nil.
func (v *VIP) UsesServiceProxy(frontend Frontend) bool {
	if v == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(v.ServiceProxyFrontends, frontend, Frontend.Compare)
	return found
}

// ServiceProxyFrontends returns the frontends with forwarding ServiceProxy of all VIPs, sorted.
func (l VIPs) ServiceProxyFrontends() (frontends []Frontend) {
	for _, vip := range l {
		frontends = append(frontends, vip.ServiceProxyFrontends...)
	}
	return frontends
}

// AwaitingServiceProxy returns those of ServiceProxyFrontends that still have a virtual service, because
// the service proxy may not be ready.
func (l VIPs) AwaitingServiceProxy() []Frontend {
	return slices.DeleteFunc(l.ServiceProxyFrontends(), func(f Frontend) bool {
		_, served := l.Find(f.Addr).VirtualService(f)
		return !served
	})
}
