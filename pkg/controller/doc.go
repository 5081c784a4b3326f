// Package controller allocates the external IPs of Services of type LoadBalancer (IPAM). The package
// creates, updates and deletes VIP objects for Services, ConfigMaps and reservations, which it calls
// requesters. It writes the status of Services (status.loadBalancer.ingress, with the ipMode), VIPPools
// and VIPs. Events, conditions and metrics report the results. Replicas use leader election.
//
// Creating the VIP object is the allocation: the name of the object is the address, and the API
// server accepts no two objects of one name. pkg/controller/ipam chooses the address from memory. The
// controller fills this memory from informers at start. VIP objects name their Services by UID, so
// Services need no finalizer: after a start, the controller finds VIP objects of deleted Services,
// confirms the deletion with a live read, and releases the address. ConfigMaps and reservations are
// owners of VIP objects, and the controller finds deleted owners in the same way.
//
// Every write is a creation, or names the version to replace. So a second controller, a stale
// cache, or a crash between two writes costs a retry, and never gives one address to two Services
// that do not share. The frontends of a VIP say which Services share the address. The controller
// publishes an address in the status of a Service after the VIP object exists, and removes the
// address from the status before deleting the VIP object.
//
// A Service keeps its address while possible. A bad annotation, a smaller or deleted pool, or a
// request for an unavailable address does not release the address. A Service loses an address only
// in these cases:
//   - Fairlead no longer serves the Service, or the Service drops the family.
//   - The Service asks for another address or pool, and gets it.
//   - Other Services have all ports of the Service on a shared address.
//   - The Service has disagreed for 30 s with an earlier Service on a shared address, and gets another.
//   - The Service got the address by a ConfigMap's line, and is taken out of that line.
//   - No pool covers the address, and its pool has the policy Reassign.
//
// If a Service requires both families and only one is available, the controller releases addresses
// that were never published.
//
// One rule applies to invalid values in Services, VIPPools and ConfigMaps. A value is one annotation, one
// ConfigMap key or one innermost field, and a list or a selector is one value. A value above a limit of the
// pool counts as invalid.
//   - An invalid value keeps only what it produced before, as stored in the VIP objects. Every other edit
//     applies at once.
//   - A new address or port that depends on an invalid value waits.
//   - Nothing is guessed, and no earlier version is kept in memory, so a restart changes nothing.
//
// The package never touches a node, Services of other load balancers (except for addresses from
// Fairlead), the holder of a VIP, or the existence of VIP objects that people created. The package
// does not promise an order between Services created at the same moment. A freed address goes to a waiting
// Service that requests it or had it before, and otherwise to the oldest waiting Service.
package controller
