package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// VIPPoolStatus reports how many addresses of the pool are in use.
type VIPPoolStatus struct {
	// ipv4 counts the IPv4 addresses of the pool.
	// +optional
	IPv4 *FamilyUsage `json:"ipv4,omitempty"`
	// ipv6 has the same counts as ipv4, for IPv6.
	// +optional
	IPv6 *FamilyUsage `json:"ipv6,omitempty"`
	// problemReason is the worst known problem of the pool in one word, such as Invalid, NoCandidate or
	// Exhausted. It is empty for a healthy pool. The conditions have the details.
	// +optional
	ProblemReason string `json:"problemReason,omitempty"`
	// conditions of the pool. Ready is True if the pool is valid, even when it is full. Overlap is True if an
	// older pool contains some of the same addresses. Exhausted is True if all addresses of an IP family are in
	// use. Remarks is True if the message of Ready has warnings, such as a setting without effect. Announceable
	// exists only while no node can announce any VIP of the pool, and is then False.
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
	// PoolAnnounceable has the reason of a VIP's condition Held.
	PoolAnnounceable = "Announceable"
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
