// Package bgp announces VIPs to routers by BGP (RFC 4271), with graceful restart (RFC 4724), BFD (RFC 5880),
// communities, AS path prepending and TCP MD5 passwords (RFC 2385).
//
// The package opens sessions, and never listens for sessions. It rejects every route of a router,
// and announces only the routes that the caller sets. Without peers nothing runs: no goroutine, no
// socket. The only exception from "never listens" is BFD (RFC 5880), which needs UDP ports. The
// package leaves these ports to any other program.
//
// The package does not promise that a router uses a route. Routes outlive the process: a router
// keeps them for RestartTime, so that the next process of the node can announce them again.
package bgp
