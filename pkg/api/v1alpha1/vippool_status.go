package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// VIPPoolStatus reports how many addresses of the pool are in use.
type VIPPoolStatus struct {
	// +optional
	IPv4 *FamilyUsage `json:"ipv4,omitempty"`
	// ipv6 has the same counts as ipv4, for IPv6.
	// +optional
	IPv6 *FamilyUsage `json:"ipv6,omitempty"`
	// conditions of the pool. Ready: Services can get addresses. Overlap: an older pool contains
	// some of the same addresses. Exhausted: all addresses of a family are in use.
	// Remarks: the message of Ready names a full family, excluded addresses or a setting without effect.
	// +listType=map
	// +listMapKey=type
	// +optional
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// FamilyUsage counts the addresses of one family. The counts are decimal strings, because an IPv6
// pool can contain more than 2^63 addresses.
type FamilyUsage struct {
	// capacity is the number of addresses in the pool.
	Capacity string `json:"capacity"`
	// allocated is the number of addresses in use.
	Allocated string `json:"allocated"`
	// available is the number of free addresses.
	Available string `json:"available"`
}

// Condition types of a VIPPool.
const (
	PoolReady     = "Ready"
	PoolOverlap   = "Overlap"
	PoolExhausted = "Exhausted"
	PoolRemarks   = "Remarks"
)

// Reasons of the conditions of a VIPPool.
const (
	PoolReasonReady     = "AddressesAvailable"
	PoolReasonOverlap   = "Overlap"
	PoolReasonDisjoint  = "Disjoint"
	PoolReasonInvalid   = "Invalid"
	PoolReasonExhausted = "Exhausted"
	PoolReasonDeleting  = "Deleting"
	PoolReasonRemarks   = "HasRemarks"
	PoolReasonNoRemarks = "NoRemarks"
)
