// Package leaseless is the failover of fairlead-lb: it elects the holder of each VIP without a Kubernetes API server,
// where others use VRRP. A file lists the hosts, and the hosts exchange heartbeats by UDP ten times a second. In the
// comments, "the host" is the host of an Elector, and a peer is another host of the file.
//
// The rules:
//
//  1. Keep. The holder needs no permission to keep a VIP.
//  2. Take. A host takes a VIP if no peer holds the VIP and nobody answers for the VIP by ARP or
//     NDP. The answers count without a limit, with two exceptions. If they name the last known
//     holder, and this host sent no message for 5 s, a ping to the VIP decides. If the program of
//     the last known holder has ended, only its kernel answers, for a moment.
//  3. Yield. If two hosts hold a VIP and hear each other, the later in the list releases the VIP at
//     once. If only one host hears its peer, the hearing host releases the VIP. But a peer that
//     hears no host, and no longer answers for its own address by ARP or NDP, holds nothing in the eyes
//     of the others.
//  4. Move. The holder names a successor, and serves the VIP until all neighbours know the
//     successor. It does so for a healthier peer, and with preemption for a preferred one: see preference.go.
//  5. Fence. The permit to hold VIPs ends 3 s after the last step of the elector. The kernel of a
//     killed or frozen process then removes the VIPs.
//
// A long Settings.FailoverTimeout lengthens all times for which a holder may be silent. A short one makes the hosts
// send faster, and leaves the permit alone: see pace.go.
//
// There is no quorum: with two hosts, the survivor must serve alone. If the LAN splits, each side has a holder, so
// a server that stores data needs its own fencing. Two hosts may keep a VIP for good in one case:
// the LAN was split, and a firewall has dropped all messages between the hosts since their processes started.
//
// Type state has the rules, without a socket, a lock or a clock. Elector connects a state with the
// peers and with the speaker. The package never touches the datapath.
package leaseless

import "time"

// MasterDownInterval is how long a router of VRRP stays a backup before it takes a free address, with the default interval
// and priority (RFC 9568, section 6.1). Checks and notify commands that were written for keepalived rely on that pause.
const MasterDownInterval = 3600 * time.Millisecond

const (
	// heartbeatInterval is the time between two messages of a host.
	heartbeatInterval = 100 * time.Millisecond
	// If a program has ended and does not start again within endedFor, another host takes its VIPs, although the
	// kernel answers for them until the permit ends: in 2 s at the earliest.
	endedFor = 2200 * time.Millisecond
	// peerTimeout is the time after which an unheard peer counts as dead. If the LAN loses 20 % of all packets, five
	// messages in a row get lost every five minutes. The ARP or NDP probe then prevents a takeover.
	peerTimeout = 500 * time.Millisecond
	// Messages name the peers heard within heardWindow. That is less than peerTimeout: otherwise the indirect report
	// of a third host would delay a takeover.
	heardWindow = 300 * time.Millisecond
	// listenFor is the time between the start of a host and its first takeover.
	listenFor = time.Second
	// Each next host of the list takes a VIP rankDelay later, so that the host before can probe by ARP or NDP and send
	// a message.
	rankDelay = 300 * time.Millisecond
	// probeTime is the time for an ARP or NDP probe. Probe of package layer2 takes 140 ms, or 70 ms: see NeedsFastProbes.
	probeTime = 200 * time.Millisecond
	// reprobeAfter is the pause between two probes while a neighbour answers for a VIP. Each next host of the list
	// waits probeStagger longer. If two hosts that do not hear each other asked at the same time, each would take the
	// other for a user of the VIP.
	reprobeAfter = 250 * time.Millisecond
	probeStagger = 70 * time.Millisecond
	// Such VIPs take turns, reprobeSpacing apart, because ARP inspection shuts a port above 15 packets a second. None waits
	// longer than reprobeWithin.
	reprobeSpacing = 400 * time.Millisecond
	reprobeWithin  = 5 * time.Second
	// answerLasts is how long the answer to a probe counts.
	answerLasts = 300 * time.Millisecond
	// If the answers for a VIP name a holder that was silent for outdatedAfter, the host pings the
	// VIP: see state.maybeOutdated. A killed holder loses its VIPs within announceTTL.
	outdatedAfter = 5 * time.Second
	// logConflictAfter is how long a neighbour answers for a VIP before the log names the neighbour. Two
	// hosts that ask at the same time take each other for users of the VIP for a moment.
	logConflictAfter = time.Second
	// The link to a peer counts as one-way if its messages do not name the host for oneWayAfter. If both hold a VIP,
	// the host then releases the VIP.
	oneWayAfter = 400 * time.Millisecond
	// A peer that hears no host receives nothing if maxUnanswered probes in a row get no answer. The host then asks
	// again every peerProbeInterval, and also after an answer.
	maxUnanswered     = 2
	peerProbeInterval = time.Second
	// A peer that has never answered a probe is asked every baselineInterval.
	baselineInterval = 30 * time.Second
	// The permit to hold VIPs ends announceTTL after the last step. The kernel counts the lifetimes of addresses in
	// whole seconds, which gives 3 s.
	announceTTL = 3500 * time.Millisecond
	// After a step that is maxStall late, the host ignores messages for drainFor, because the
	// socket still holds messages from the time of the stall.
	maxStall = time.Second
	drainFor = 50 * time.Millisecond
	// A degraded holder moves the VIP after degradedFor, unless the peers find the same fault meanwhile.
	degradedFor = time.Second
	// A peer that was heard for steadyAfter has checked its backends, and has heard of this host's VIPs.
	steadyAfter = 2 * time.Second
	// A named successor must report the takeover within acceptWithin.
	acceptWithin = time.Second
	// The old holder serves a VIP until it hears an announcement of the successor at least
	// handOverMin after the first announcement. Neighbours ignore a second announcement within a
	// second (package layer2). Without announcements the old holder stops after handOverMax.
	handOverMin = 2 * time.Second
	handOverMax = 5 * time.Second
	// The limit for a holder that was told MASTER is demoteWithin, because the server of the successor may not run before
	// the old holder has let go.
	demoteWithin = 500 * time.Millisecond
	// A new holder is told MASTER after promoteWithin, even if the commands of the old holder have not ended.
	promoteWithin = 2 * time.Second
	// Two announcements within conflictWindow prove that a VIP has a second holder. A single
	// announcement may come from a switch that answers for a dead host.
	conflictWindow = 3 * time.Second
	// After a takeover the host yields to unknown hosts for newFor. Later the host defends the VIP.
	newFor = 10 * time.Second
	// A silent host stays alive in Status.Peers for presentFor.
	presentFor = 3 * time.Second
	// VIPs stay bound for the next process of the host for restartGrace.
	restartGrace = 30 * time.Second
)
