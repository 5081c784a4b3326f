// Package election is the leader election for VIPs: it decides by Kubernetes Leases which node holds a VIP, detects
// dead holders, fails their VIPs over, and bounds split brain. There are two kinds of Lease. Each living speaker
// renews a heartbeat. Each VIP has a holder Lease, written only when the holder changes.
//
// The parts, from the inside out: Decide is a pure function from a View to a Decision. State keeps
// the View and turns decisions into requests, without a client, a lock or a clock. Elector connects
// a State with the API server. The package never touches the datapath.
//
// One node at a time has the permit to announce a VIP, as long as clock rates differ by less than TTake/TSelf. The
// permit lasts TSelf from the start of the holder's last successful renewal. Peers take the VIP only after they saw
// the holder's heartbeat unchanged for TTake and revoked its epoch. The write of the revocation fails if the heartbeat
// has changed. Times by the clocks of other nodes are never compared.
//
// Three features trade safety for availability. All can be turned off.
//
//   - Speakers exchange liveness messages, and revoke a silent holder at once if nobody answers ARP or NDP probes for
//     its VIPs (failure_detection.go).
//   - Under the policy Hold, a holder keeps its VIPs while the API server answers neither this holder nor the peers
//     that it can reach (api_outage.go).
//   - With both, a successor takes the VIPs of a dead holder provisionally if no revocation arrives (provisional.go).
//
// With any of these features an old holder may announce a VIP beside its successor (split_brain.go). "Split brain" in
// docs/concepts/failover.md has the bounds.
package election
