package v1alpha1

// InternalTraffic says who balances the connections from the cluster's own pods and nodes to a VIP.
//
// +kubebuilder:validation:Enum=LoadBalancer;ServiceProxy
type InternalTraffic string

// The ways of internal traffic.
const (
	// InternalLoadBalancer sends internal traffic through Fairlead, like that of other clients. The status of
	// the Service has ipMode Proxy.
	InternalLoadBalancer InternalTraffic = "LoadBalancer"
	// InternalServiceProxy leaves internal traffic to kube-proxy on the client's node, which sends it straight
	// to the pods. The status of the Service has ipMode VIP. Fairlead balances the clients outside the cluster.
	InternalServiceProxy InternalTraffic = "ServiceProxy"
)
