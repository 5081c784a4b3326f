package model

import (
	"net/netip"
	"time"
)

// Stage is a point on the way of a packet through a node.
type Stage string

// The stages. StageArrived is before all firewalls of the node, and StageLeft behind them.
const (
	StageArrived Stage = "arrived"
	StageLeft    Stage = "left"
	StageDropped Stage = "dropped"
)

// TraceEvent is what the kernel tells about a packet at one stage.
type TraceEvent struct {
	At       time.Time
	Stage    Stage
	Proto    Protocol
	From, To netip.AddrPort
	// First marks a SYN or SYN-ACK.
	First bool
	// RouteProbe marks a packet with RouteProbeProtocol, which has neither Proto nor ports.
	RouteProbe bool
	// Rule has dropped or rejected the packet.
	Rule Rule
}

// Rule is a rule of nftables. Handle 0 stands for the policy of the chain.
type Rule struct {
	Family string `json:"family"`
	Table  string `json:"table"`
	Chain  string `json:"chain"`
	Handle uint64 `json:"handle,omitempty"`
	// Own has the comment if the rule is Fairlead's.
	Own string `json:"own,omitempty"`
}

// Progress says how far a connection has come.
type Progress int

// ProgressHalfOpen is a SYN-ACK without an acknowledgement. ProgressOther is a reset, or no TCP.
const (
	ProgressOther Progress = iota
	ProgressUnanswered
	ProgressHalfOpen
	ProgressCompleted
)

// Ending says how far a TCP connection has been closed.
type Ending uint8

// ClosedByClient is a FIN of the client that the server has acknowledged, and not followed by its own.
const (
	NotClosed Ending = iota
	ClosedByClient
	ClosedByBoth
	ClosedByReset
)

// ConntrackEntry is a conntrack entry of a connection to a frontend.
type ConntrackEntry struct {
	Client netip.AddrPort
	To     Frontend
	// Server is the destination after all translations.
	Server   netip.Addr
	Progress Progress
	// Replied says that the server has sent a packet. ICMP errors do not count.
	Replied bool
	Ending  Ending
	// SecondsLeft is the time until the entry expires.
	SecondsLeft uint32
}
