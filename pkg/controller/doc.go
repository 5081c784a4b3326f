// Package controller allocates the external IPs of Services of type LoadBalancer (IPAM). It creates, updates and
// deletes VIP objects, and writes the status of Services (status.loadBalancer.ingress, with the ipMode), VIPPools and
// VIPs. Events, conditions and metrics report the results. Replicas use leader election.
//
// # Terms
//
//   - Requester: an object that requests an address: a Service, a ConfigMap or a reservation.
//   - Reservation: a VIP object that a user created, and whose name is not an address. It keeps an address allocated.
//   - Frontend: one port or port range of a Service in the spec of a VIP object.
//   - Mapping: a ConfigMap entry that assigns an address to Services. A guest is a Service that was also allocated the
//     address because of such an entry.
//   - Pending address: chosen by the allocator, but not yet seen in a VIP object.
//   - Published address: an address in the status of a Service.
//   - Previous address: the address that a Service had before a restore or a migration.
//   - Freed address: an address whose last requester has left. Its VIP object remains for the pool's reuse delay.
//   - Covered address: an allocated address that is still in a pool that allows its Service.
//   - Holder: the node that announces a VIP. A heartbeat is the Lease in which a speaker reports its state.
//   - Notice: a warning about an annotation or field that has no effect. A note is a sentence in the condition of a
//     healthy Service.
//
// # Allocation
//
// Creating the VIP object is the allocation: the name of the object is the address, and the API server does not accept
// two objects with one name. Package ipam chooses the address from its in-memory state, which the informers fill.
// VIP objects refer to their Services by UID, so Services need no finalizer: after a start, the controller finds the
// VIP objects of deleted Services, confirms the deletion with a read from the API server, and releases the address.
// ConfigMaps and reservations are listed in spec.owners of a VIP, and their deletion is found in the same way.
//
// Every write either creates an object or has a resourceVersion precondition. So a second controller, a stale cache,
// or a crash between two writes costs a retry, and never gives one address to two Services that do not share it. The
// controller publishes an address in the status of a Service only after the VIP object exists, and removes it from the
// status before it deletes the VIP object.
//
// A Service keeps its address while possible. An invalid annotation, a smaller or deleted pool, or a
// request for an unavailable address does not release the address. A Service loses an address only
// in these cases:
//   - Fairlead no longer serves the Service, or the Service drops the family.
//   - The Service requests another address, and gets it.
//   - The Service is edited to request another valid pool, or its labels are edited to exclude its pool. It then
//     loses the address even if it must wait for another one.
//   - Other Services use all of the Service's ports on a shared address.
//   - For 30 s the Service could not share with a Service that had the address first, and it gets another address.
//   - The Service is a guest, and is removed from the ConfigMap entry.
//   - No pool covers the address, and its pool has the policy Reassign.
//
// If a Service requires both families and only one is available, the controller releases addresses
// that were never published.
//
// # Invalid values
//
// One rule applies to invalid values in Services, VIPPools and ConfigMaps. A value is one annotation, one
// ConfigMap key or one innermost field, and a list or a selector is one value. A value above a limit of the
// pool counts as invalid.
//   - An invalid value keeps only what it produced before, as stored in the VIP objects. Every other edit
//     applies at once.
//   - A new address or port that depends on an invalid value waits.
//   - Nothing is guessed, and no previous version is kept in memory, so a restart changes nothing.
//
// It follows that:
//   - An invalid annotation can also freeze a setting that came from the pool or another annotation. The three
//     annotations that choose backends count as one value.
//   - If a pool's backends.kind changes while its backend addresses or selector are invalid, ports keep their backends,
//     or close if serviceBackends forbids those.
//   - While a ConfigMap line has an invalid Service name, other Services cannot be removed from its address.
//
// # Limits
//
// The controller never changes a node or the holder of a VIP, and never deletes a VIP object that a user created. In
// the Services of other load balancers, it only removes addresses that came from Fairlead. It does not promise an
// order between Services created at the same moment. A free address goes to a requester that specifies it or had it
// before, then to one that specifies its pool, and then to any other. Among equals, the oldest comes first.
package controller
