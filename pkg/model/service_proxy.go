package model

import (
	"net/netip"
	"slices"
)

// KubeProxyDevice is the dummy interface to which kube-proxy in ipvs mode adds the addresses of Services
// (defaultDummyDevice in kube-proxy's pkg/proxy/ipvs/proxier.go). The other modes do not create it.
const KubeProxyDevice = "kube-ipvs0"

// HostPortRedirect redirects the connections of a frontend to a port on one of the node's addresses. It has two uses:
//
// In forwarding mode ServiceProxy, a pod's hostPort with the frontend's port number would capture the connections, so
// they are redirected to the Service's NodePort.
//
// If the frontend's backend on this node (OwnBackend) is itself a host port, the connections are redirected to that
// backend. The fields Node and NodePort then hold its address and port.
type HostPortRedirect struct {
	Frontend
	// NodePort is 0 if the Service has none.
	NodePort uint16

	// The datapath fills in the remaining fields.

	// Node is the node address at which the NodePort is reached.
	Node netip.Addr
	// HostPortPods are the pods behind the colliding host ports, except those that are also endpoints of the VIP.
	HostPortPods []netip.Addr
}

// UsesServiceProxy reports whether kube-proxy or its replacement handles the connections of a frontend. v may be nil.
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

// AwaitingServiceProxy returns the frontends in forwarding mode ServiceProxy that still have their own IPVS service,
// because kube-proxy or its replacement may not be ready for them yet.
func (l VIPs) AwaitingServiceProxy() []Frontend {
	return slices.DeleteFunc(l.ServiceProxyFrontends(), func(f Frontend) bool {
		_, served := l.Find(f.Addr).VirtualService(f)
		return !served
	})
}
