// Package ipam is the IP address management (IPAM) of the controller: it chooses the addresses of
// Services and reservations from the address pools (VIPPools).
//
// The Allocator knows all pools, all VIP objects, and all requesters that wait for an address. An
// address becomes an allocation when the caller has created its VIP object. Until then the address
// is pending, and no other requester gets the address unless the two may share.
//
// The package never talks to the API server, and changes no object that a caller passes in. The
// package does not promise that an address is free in the cluster: the Allocator knows only the
// objects that callers reported. The caller finds out by creating the VIP object, because the API
// server accepts no two objects with one name.
package ipam
