package v1alpha1

// Forwarding is the way in which packets travel from the holder of a VIP to a backend. Forwarding
// also decides which address the backend sees as the client.
//
// +kubebuilder:validation:Enum=Masquerade;Transparent;Direct;Tunnel;ServiceProxy
type Forwarding string

// The ways of forwarding.
const (
	// ForwardMasquerade rewrites the destination to the address and port of the backend, and also
	// rewrites the source. Pods see the node's address as source. Nodes and listed addresses see
	// the VIP as source, so that their connections go on after a planned move of the VIP.
	// With externalTrafficPolicy Local the source remains the client's address.
	ForwardMasquerade Forwarding = "Masquerade"
	// ForwardTransparent shows the client's address to pods. Packets to a pod on another node travel
	// through a tunnel to that node, and the node answers the client directly. So connections
	// continue when another node takes over the VIP, unless the pods have changed since they began.
	// Pods may listen on any port.
	ForwardTransparent Forwarding = "Transparent"
	// ForwardDirect sends packets unchanged to a backend on the same link-layer network, and the
	// backend answers the client directly (direct server return). The backend is a node or a
	// listed address. The host of a listed address has the VIP configured but does not announce
	// the VIP. The backend listens on the port of the frontend.
	ForwardDirect Forwarding = "Direct"
	// ForwardTunnel works like Direct, but wraps each packet in another packet to the backend (RFC
	// 2003, RFC 2473, RFC 4213). The backend may therefore be in another network, and an IPv6 VIP
	// may have backends with only an IPv4 address.
	ForwardTunnel Forwarding = "Tunnel"
	// ForwardServiceProxy leaves the balancing to the cluster's service proxy: kube-proxy, or what
	// replaces it. Fairlead announces the VIP and closes its other ports. The status of the Service
	// has ipMode VIP, so the service proxy of each node also takes the connections of its pods.
	ForwardServiceProxy Forwarding = "ServiceProxy"
)

// IsDelegated reports whether the service proxy takes the connections of a frontend. The service proxy
// writes no header of the PROXY protocol.
func (f *Frontend) IsDelegated() bool { return f.Forwarding == ForwardServiceProxy && !f.NeedsHeader() }
