package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// NodeQuery is a request from kubectl fairlead to the speaker on one node, together with the response. RBAC
// controls who may send one. The plugin deletes it after a few seconds, or the controller does so later.
//
// +genclient
// +genclient:nonNamespaced
// +k8s:deepcopy-gen:interfaces=k8s.io/apimachinery/pkg/runtime.Object
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Node",type=string,JSONPath=`.spec.node`
// +kubebuilder:printcolumn:name="Topic",type=string,JSONPath=`.spec.topic`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type NodeQuery struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="a question cannot be changed: create another NodeQuery"
	Spec NodeQuerySpec `json:"spec"`
	// +optional
	Status NodeQueryStatus `json:"status,omitempty"`
}

// NodeQuerySpec is the question.
type NodeQuerySpec struct {
	// node whose speaker should respond.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Node string `json:"node"`
	// topic of the request, such as Test.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Topic string `json:"topic"`
	// parameters of the topic, as JSON.
	// +kubebuilder:validation:MaxLength=4096
	// +optional
	Parameters string `json:"parameters,omitempty"`
}

// NodeQueryStatus is written once, by the speaker of the node.
type NodeQueryStatus struct {
	// answer is JSON, compressed by gzip. Its format depends on the topic, and is not a stable API.
	// +optional
	Answer []byte `json:"answer,omitempty"`
	// refusal says why there is no answer.
	// +kubebuilder:validation:MaxLength=1024
	// +optional
	Refusal string `json:"refusal,omitempty"`
}

// Labels of a NodeQuery.
const (
	// LabelQueryNode has a hash of the node's name, so that a speaker watches only its own questions.
	LabelQueryNode = GroupName + "/query-node"
	// LabelQueryRound has the same random value in the questions that were asked together.
	LabelQueryRound = GroupName + "/query-round"
)

// NodeQueryList is a list of NodeQueries.
//
// +k8s:deepcopy-gen:interfaces=k8s.io/apimachinery/pkg/runtime.Object
// +kubebuilder:object:root=true
type NodeQueryList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []NodeQuery `json:"items"`
}
