package v1alpha1

import corev1 "k8s.io/api/core/v1"

// Frontend is one port of a VIP. Packets to the port go to the backends of one port of a Service.
type Frontend struct {
	// port to which clients connect.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// endPort is the last port of a range that begins at port. Backends get each port of a range unchanged.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	EndPort int32 `json:"endPort,omitempty"`
	// protocol of the port.
	// +kubebuilder:validation:Enum=TCP;UDP;SCTP
	// +kubebuilder:default=TCP
	Protocol corev1.Protocol `json:"protocol"`
	// service whose endpoints are the backends.
	Service ServiceReference `json:"service"`
	// portName is the name of the Service's port. EndpointSlices use the same name for the target
	// port. The name is empty if the Service has a single port without a name.
	// +optional
	PortName string `json:"portName,omitempty"`
	// nodePort of the Service's port, or 0 if the port has none.
	// +optional
	NodePort int32 `json:"nodePort,omitempty"`
	// configMap that maps the Service to the VIP, as "namespace/name". If empty, the Service
	// itself requested the address.
	// +optional
	ConfigMap string `json:"configMap,omitempty"`
	// share lists the conditions under which the Service shares the VIP with other Services. If
	// empty, the Service does not share the VIP.
	// +optional
	Share *Share `json:"share,omitempty"`
	// sourceRanges are the ranges from which clients may connect, as CIDRs of the VIP's family. If
	// empty, all clients may connect. With proxyProtocol the controller adds the entry
	// "only-with-proxy-protocol", which keeps the port closed if proxyProtocol gets lost.
	// +listType=atomic
	// +optional
	SourceRanges []string `json:"sourceRanges,omitempty"`
	// scheduler that chooses the backend of a new connection, as in the pool.
	// +optional
	Scheduler Scheduler `json:"scheduler,omitempty"`
	// backends that receive the connections, as in the pool. Defaults to the pods of the Service.
	// +optional
	Backends *Backends `json:"backends,omitempty"`
	// forwarding of packets to the backends, as in the pool.
	// +optional
	Forwarding Forwarding `json:"forwarding,omitempty"`
	// fallback is set if the controller has replaced a default that cannot work. With KubeProxyIPVS (kube-proxy deleted
	// the IPVS services), NoIPVS and CalicoEBPF (Calico would serve NodePorts at the VIP), it has chosen the forwarding.
	// With NoMaglev, it has chosen the scheduler, and with BGP possibly the forwarding.
	// +optional
	Fallback Fallback `json:"fallback,omitempty"`
	// internalTraffic is ServiceProxy if the pool sets it and the Service supports it.
	// +optional
	InternalTraffic InternalTraffic `json:"internalTraffic,omitempty"`
	// proxyProtocol is the version of the PROXY protocol header that backends receive, as in the pool.
	// +optional
	ProxyProtocol ProxyProtocol `json:"proxyProtocol,omitempty"`
	// externalTrafficPolicy of the Service. With Local, only nodes with a ready pod of the Service
	// can hold the VIP. The holder sends connections only to its own pods, and the pods see the
	// client's address. With backends of kind NodePort, any node can hold the VIP, and only nodes
	// with a pod get connections. The kinds Nodes and Static ignore the policy.
	// +kubebuilder:validation:Enum=Cluster;Local
	// +optional
	ExternalTrafficPolicy corev1.ServiceExternalTrafficPolicy `json:"externalTrafficPolicy,omitempty"`
	// healthCheckNodePort of the Service, or 0 if the Service has none.
	// +optional
	HealthCheckNodePort int32 `json:"healthCheckNodePort,omitempty"`
	// affinitySeconds is the time for which a client address keeps its backend after its last
	// connection (sessionAffinity ClientIP of the Service). With 0, the scheduler chooses a
	// backend for every connection.
	// +optional
	AffinitySeconds int32 `json:"affinitySeconds,omitempty"`
	// healthCheck of the backends, as in the pool.
	// +optional
	HealthCheck *HealthCheck `json:"healthCheck,omitempty"`
	// drainSeconds is the time for which a draining backend keeps its connections, as in the pool.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=3600
	// +optional
	DrainSeconds *int32 `json:"drainSeconds,omitempty"`
	// egress is set if the Service's pods use the VIP as the source IP of connections that leave the cluster.
	// +optional
	Egress *Egress `json:"egress,omitempty"`
}

// Fallback is the cause for which the controller has replaced a default setting of a frontend.
// +kubebuilder:validation:Enum=KubeProxyIPVS;NoIPVS;NoMaglev;CalicoEBPF
type Fallback string

// The values of Fallback.
const (
	FallbackKubeProxyIPVS Fallback = "KubeProxyIPVS"
	FallbackNoIPVS        Fallback = "NoIPVS"
	FallbackNoMaglev      Fallback = "NoMaglev"
	FallbackCalicoEBPF    Fallback = "CalicoEBPF"
)

// Share lists the conditions under which a Service shares its addresses. Two Services can share an
// address if both have the same key and the same backends value, and each allows the namespace of
// the other.
type Share struct {
	// key that both Services must have.
	Key string `json:"key"`
	// namespaces with which the Service shares its addresses, besides its own. "*" means all
	// namespaces.
	// +listType=atomic
	// +optional
	Namespaces []string `json:"namespaces,omitempty"`
	// backends identifies the pods of a Service with externalTrafficPolicy Local by their selector.
	// For all other Services, backends is empty. The holder of a shared address needs a pod of
	// every Service, and only Services with the same pods always have pods on the same nodes.
	// +optional
	Backends string `json:"backends,omitempty"`
}

// Egress makes a VIP the source IP of connections from pods to hosts outside the cluster.
type Egress struct {
	// destinations lists the CIDRs, in the VIP's IP family, for which the VIP is used as the source IP.
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=43
	// +listType=atomic
	Destinations []string `json:"destinations"`
}
