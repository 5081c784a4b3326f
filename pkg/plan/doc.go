// Package plan computes the desired kernel state of one node, and the candidates for each VIP, from a Snapshot of the
// cluster.
//
// The package never touches the kernel, the API server or the clock, so the same snapshot always gives the same plan.
// It does not promise that the kernel accepts a plan.
//
// # Where to start
//
// Node and Candidates compute everything from scratch. A Planner returns the same results, but recomputes only the VIPs
// whose inputs have changed (inputs.go, reads.go, snapshot_changes.go). VIPPlan.computeFromInputs plans one VIP, and
// calls planFrontend for each of its ports. planFrontend lists the steps in order, and most other files implement one
// of them.
//
// # Terms
//
// docs/reference/glossary.md defines the terms that users see, such as frontend, holder, candidate and announcer. The
// code also uses these:
//
//   - An endpoint is a possible backend as Kubernetes or the pool lists it: a pod, a node or a static address.
//     Readiness, health checks and drains turn endpoints into backends.
//   - A node is backend-only for a VIP if it may neither hold nor announce it, but may run its pods (backend_only.go).
//   - The active list names the nodes whose speakers take part in the election. The other speakers are inactive. A
//     spare speaker has been removed from the list, but has not left the election yet (active_list.go). JSON, metrics
//     and the name of the Lease use the words "roster" for the active list and "resting" for inactive.
//   - The rank of an announcer orders the BGP routes to a VIP. Routers use only the lowest rank (bgp_announcers.go).
//   - The relay is the program that writes the header of the PROXY protocol (proxy_protocol.go).
//   - The policy loop sends packets for local pods through the forward hook, so that NetworkPolicies apply
//     (network_policy.go).
//   - An uplink is an interface through which clients outside the cluster reach a VIP.
//   - A finding (reason.Finding) is a reason code with its arguments. The zero value means that nothing was found.
package plan
