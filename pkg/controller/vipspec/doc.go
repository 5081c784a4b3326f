// Package vipspec computes the spec of a VIP object. Desired is a pure function of the stored VIP, its pool, the
// Contribution of one requester, and the Facts that the speakers have reported about their nodes.
//
// It works in these steps:
//  1. The VIP copies the settings of its pool (pool_settings.go).
//  2. Each port of the requester gets the pool's defaults, and loses what the pool forbids (port_settings.go).
//  3. These ports join the ports of the other requesters on the address (spec.go).
//  4. Six passes decide whether IPVS or the service proxy balances them (balancer.go).
//
// The service proxy is kube-proxy or its replacement, such as Cilium. Package controller defines the other terms.
//
// The package does not choose an address, and does not talk to the API server. It changes no object that a caller
// passes in. A pool is nil if the address is in no pool.
package vipspec
