package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// Backends selects the servers that receive the connections of a frontend.
//
// +kubebuilder:validation:XValidation:rule="self.kind != 'Static' || has(self.addresses) && size(self.addresses) > 0",message="kind Static needs addresses: list the backends there"
// +kubebuilder:validation:XValidation:rule="self.kind == 'Static' || !has(self.addresses) || size(self.addresses) == 0",message="addresses are for kind Static: set kind to Static, or remove addresses"
// +kubebuilder:validation:XValidation:rule="!has(self.nodeSelector) || self.kind == 'NodePort' || self.kind == 'Nodes'",message="nodeSelector is for the kinds NodePort and Nodes: set kind to one of them, or remove nodeSelector"
// +kubebuilder:validation:XValidation:rule="!has(self.weights) || size(self.weights) == 0 || self.kind != 'Pods'",message="weights are for the kinds NodePort, Nodes and Static: all pods have the same weight, remove weights"
// +kubebuilder:validation:XValidation:rule="!has(self.port) || self.kind == 'Nodes' || self.kind == 'Static'",message="port is for the kinds Nodes and Static: Pods and NodePort use the port of the Service, remove port"
type Backends struct {
	// kind of the backends. Pods: the endpoints of the Service. NodePort: the nodes, at the
	// Service's nodePort. Nodes: the nodes, at the given port, where a server outside the Service
	// listens, for example an ingress proxy on the host network. Static: the listed addresses, at
	// the given port. The kinds Nodes and Static ignore the Service's selector, so the Service
	// needs no pods.
	// +kubebuilder:default=Pods
	// +optional
	Kind BackendKind `json:"kind,omitempty"`

	// nodeSelector limits the nodes of the kinds NodePort and Nodes. If empty, Nodes uses every
	// node, and NodePort uses every node without the label
	// node.kubernetes.io/exclude-from-external-load-balancers.
	// +optional
	NodeSelector *metav1.LabelSelector `json:"nodeSelector,omitempty"`

	// port of the backends of the kinds Nodes and Static. If empty, the port of the frontend is
	// used.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	// +optional
	Port int32 `json:"port,omitempty"`

	// addresses of the backends of kind Static. A frontend uses the addresses of its VIP's family.
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MinLength=2
	// +kubebuilder:validation:items:MaxLength=45
	// +kubebuilder:validation:items:Pattern=`^[0-9A-Fa-f:.]+$`
	// +listType=set
	// +optional
	Addresses []string `json:"addresses,omitempty"`

	// weights of the backends. The keys are node names for the kinds NodePort and Nodes, and
	// addresses for the kind Static. A backend gets connections in proportion to its weight. A
	// backend with weight 0 keeps its connections but gets no new connections. Unlisted backends
	// have weight 1. The schedulers rr, lc and dh ignore all weights except 0.
	// +kubebuilder:validation:MaxProperties=256
	// +optional
	Weights map[string]Weight `json:"weights,omitempty"`

	// maxConnections limits the connections that IPVS remembers for each backend. It counts open connections, TCP
	// connections that closed in the last two minutes, and UDP flows of the last five minutes. Allow 120 for each
	// new TCP connection per second. A backend at the limit gets no new connections until a quarter
	// have expired. If all backends are at the limit, clients are refused. If empty, there is no limit.
	// +kubebuilder:validation:Minimum=1
	// +optional
	MaxConnections int32 `json:"maxConnections,omitempty"`
}

// Weight is a backend's share of the connections, relative to the other backends.
//
// +kubebuilder:validation:Minimum=0
// +kubebuilder:validation:Maximum=1000
type Weight int32

// BackendKind is the kind of a frontend's backends.
//
// +kubebuilder:validation:Enum=Pods;NodePort;Nodes;Static
type BackendKind string

// The kinds of backends.
const (
	BackendPods     BackendKind = "Pods"
	BackendNodePort BackendKind = "NodePort"
	BackendNodes    BackendKind = "Nodes"
	BackendStatic   BackendKind = "Static"
)
