// Package v1alpha1 defines the resources of the API group fairlead.dev. A VIPPool lists addresses
// for Services. A VIP describes one address in use. A BGPPeer names routers. A NodeQuery carries a
// question to a speaker. All resources are cluster-scoped. The CRD schemas, their validation rules
// and their descriptions are generated from the comments in this package.
//
// +k8s:deepcopy-gen=package
// +groupName=fairlead.dev
// +groupGoName=Fairlead
package v1alpha1
