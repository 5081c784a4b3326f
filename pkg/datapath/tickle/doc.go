// Package tickle notifies idle TCP clients, such as subscribers, that their connection has moved or ended. Such clients
// do not send anything, so they would otherwise hang.
//
// A tickle (the "tickle ACK" of Samba's CTDB) is a SYN-ACK with a wrong sequence number. The client answers with an ACK
// (RFC 9293, section 3.10.7.4). The ACK reaches the node that has the VIP now, and continues the connection or is
// answered with a reset.
//
// # Who tells an idle client, and when
//
// The node that knows a connection tells its client. Each occasion lists clients in a notice and gives it a schedule, and
// notice.send (notice.go) does the rest. Local clients are this node's own processes and pods.
//
// The old holder or announcer calls Diverted and Moved while it still has the VIP, Released when the VIP has left, Lost if
// Moved could not reach the clients or a handover has failed, and Remind in a handover. The new holder calls Arrived and
// Prompt. Every node calls KeepUntilListed before it changes the kernel. With BGP and externalTrafficPolicy Local, the nodes
// with pods call Rerouted when a node gets its first pod or loses its last. Config.LateReplies is 0.5 s in a speaker.
//
//	occasion         clients                             not before            waits for
//	Diverted         remote, of Transparent              0.2 s                 -
//	Moved            remote, SNATed to the VIP           0.2 s                 -
//	                 remote, of the service proxy        30 s                  -
//	                 remote, with other NAT              0.3 s before removal  -
//	Released, Lost   local                               Config.LateReplies    any node to serve the VIP
//	                 remote, masqueraded in Transparent  3 s                   -
//	Lost             remote, except the service proxy's  Config.LateReplies    a holder that answers (*)
//	Arrived          local                               1.5 s                 -
//	KeepUntilListed  of a removed backend, port or VIP   IPVS has removed it   a backend, except on an old holder
//	Prompt           those that package handover names   at once               - (*)
//	Remind           not passed on by the new holder     at once               -
//	Rerouted         outside the cluster, of local pods  2 to 3 s              -
//
// (*) These tickles are repeated if the holder or the link has failed meanwhile. The clients of a removed backend are
// treated as those of Lost if the port returns on another node, or if an old holder does not reach the new one.
//
// A wait lasts at most 10 minutes, and the one for IPVS 0.5 s. With many clients, the tickles before a removal begin earlier,
// by 0.1 ms for each.
//
// The tickles of a move end when the VIP is about to leave, except those of the service proxy. The removal of a backend
// takes up to 2 s, or 6 s on a busy holder, and the return of a deleted port about 3 s.
//
// The package does no work while nothing changes, and its methods do not wait for the kernel. Nodes do not share
// connection state, so the idle remote clients of a holder that has lost power get no tickles.
package tickle
