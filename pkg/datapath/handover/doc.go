// Package handover lets the old holder of a VIP finish its TCP connections after a move in Layer 2 mode.
//
// The new holder does not know these connections. It passes their packets to the old holder, and forwards the old holder's
// replies. The rules for that are in nftables/rules/handover.nft. This package decides when the rules apply:
//
//   - passing.go: the new holder, from the move until it resets the remaining connections.
//   - probes.go: the new holder proves the path for each client, and resets a client for which it does not work.
//   - loss.go: the new holder ends the handovers whose path loses too many packets.
//   - keeping.go: the old holder, from the move until it forgets the remaining connections.
//   - backends.go: the old holder checks that it reaches the backends, and resets the connections of the others.
//   - failover.go: what differs if the old holder has failed, and may return.
//
// Neither node trusts the other to end a handover. Each keeps the deadline by its own clock, ends early if the other's heartbeat
// does not report the VIP, and tickles the clients that it knows. A restarted speaker reads the handovers from the kernel.
//
// The package does no work while no handover runs.
//
// # When a holder pauses
//
// A virtual machine with VIPs stands still for a second. The first times are for the default failoverTimeout of 0.4 s, and count
// from the last sign of life. Until the revocation, the pause looks like a loss of power (package election).
//
//  1. At 0.4 s a peer revokes the holder, and a standby gets the VIP. Its speaker records the move and the old holder's
//     Absence (recordMoves in package speaker), which has the deadline for a return: 2.2 s. That is the timeout plus 1.8 s.
//  2. In the same reconcile the new holder starts to pass unknown TCP packets to the old holder (startPassing), and binds the
//     VIP. The handover is waiting. New connections work, and the clients of the old ones retransmit.
//  3. At 1 s the old holder runs again. Its kernel still has the VIP and the connections, so it serves the passed packets.
//     Within a tick of 0.25 s, the new holder notices that its speaker responds (findReturns). The handover is now serving.
//  4. The old holder learns of the revocation, and gives the VIP up. It keeps the connections (updateKeeping), unconfirmed
//     until the new holder's heartbeat lists the VIP. It also tickles its clients, so that an idle client sends a packet,
//     from which the new holder learns of its connection (Tickler.Moved, or Tickler.Lost if the VIP has left before that).
//  5. Once the old holder has rejoined the election, or after 10 s, the new holder probes the path for each such client
//     (nextProbes). It resets a client whose probes get no answer for 1.5 s. And 2.5 s after it has removed the VIP, a
//     confirmed old holder tickles the connections of which it has got no packet through the new holder (remindAfter).
//  6. A second after its last connection has closed, the old holder's heartbeat drops the VIP (Report). Its kernel forgets the
//     VIP 5 s later (isFinished), and the new holder ends the handover 10 s later.
//  7. Open connections have no deadline until the old holder is cordoned or in maintenance (startPeriod). Five minutes after
//     that, as after a planned move, the new holder lists them (checkPassing), lets the kernel reset their packets, and
//     tickles their clients (Applied). The reset that answers such a client is the last packet.
//
// If the old holder has not returned at 2.2 s, the new holder resets the connections that it has passed on, and tickles
// their clients (checkReturns). It cannot know a client that has sent nothing. That client gets its reset when it sends, or
// when the old holder returns and tickles it. Package tickle lists all occasions for a tickle.
//
// Connections with Transparent or DSR need no handover, because the new holder chooses the same backend again. Those to the
// backends of the paused node wait for the same Absence (speaker/moves_failover.go, plan/failed_holder.go).
//
// # Phases
//
// Each side of a handover has a phase, which only its method enter changes. The new holder starts in waiting if the old
// holder has failed and is silent, and otherwise in serving. It starts no handover if the deadline has already passed.
//
//	from        to           cause
//	waiting     serving      the old holder's speaker responds
//	waiting     resetting    the deadline of the Absence has passed
//	serving     bypassed     the VIP is moving back to the old holder, or has returned to it
//	bypassed    serving      that is no longer so
//	any above   listing      the deadline has passed, a handover without one passes no connection after five minutes,
//	                         or after a transfer the old holder has lost its carrier or stopped before it reported any
//	serving     listing      the path works for no client, it keeps losing packets after a failover, there are too many
//	                         clients, the kernel has been unreadable for 2 s, the old holder's heartbeat has lacked the VIP
//	                         for 10 s, or its speaker has been away for 48 s
//	listing     resetting    the clients are listed, within a tick
//	resetting   (removed)    after 8 s, or at once if there were no clients
//	any         (removed)    this node no longer has the VIP, and no third node passes it the connections
//
// The old holder starts in unconfirmed after a failover, and otherwise in confirmed:
//
//	from          to           cause
//	unconfirmed   confirmed    the new holder's heartbeat lists the VIP
//	any above     (removed)    no connection has been open for 5 s
//	any above     ending       the deadline passed 10 s ago, the new holder has failed (for 3 s if there is no deadline), no node
//	                           has held the VIP for 2 s, the VIP has moved on after a port changed its forwarding mode, or the
//	                           new holder's heartbeat has lacked the VIP for 10 s (48 s while its speaker is away)
//	ending        (removed)    after 2 s, in which the clients are listed for their tickles
//	any           (removed)    the VIP has returned, or is deleted
package handover
