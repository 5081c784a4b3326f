// Package bgp announces VIPs to routers by BGP (RFC 4271), with graceful restart (RFC 4724), BFD (RFC 5880),
// communities, AS path prepending and TCP MD5 passwords (RFC 2385).
//
// The package only opens outgoing BGP sessions, and never accepts incoming ones. It rejects every route that a router
// sends, and announces only the routes that the caller sets. Without peers it has no goroutines and no sockets. It
// listens only on the UDP ports of BFD, and releases those if another program uses them.
//
// The package cannot guarantee that a router uses a route. Routes outlive the process: a router keeps them for
// RestartTime, so that the node's next process can announce them again without an interruption.
package bgp
