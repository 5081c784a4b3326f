package election

import (
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Identity is one epoch of a node's speaker, as in holderIdentity of a Lease. The zero Identity
// means no speaker.
type Identity struct {
	Node  string
	Epoch string // empty if the heartbeat is revoked
}

// Peer is the state of a peer, as its heartbeat Lease shows it.
type Peer struct {
	Identity
	// RevokedEpoch is the node's last revoked epoch, also after a new epoch began. RevokedReason is
	// the reason for the revocation.
	RevokedEpoch, RevokedReason string
	// Version is the resourceVersion last seen, empty when the Lease is gone.
	Version string
	// Grace is how long peers should wait for the speaker while it restarts; 0 while it runs.
	Grace time.Duration
	// VersionSeen is when the speaker first saw Version. EpochSeen is when it first saw Epoch, or
	// first saw the next process continue Epoch. A verdict about an earlier process does not count
	// for the next process.
	VersionSeen, EpochSeen Instant
	// PreviousSeen is when the speaker first saw the version before.
	PreviousSeen Instant
}

// HolderLease is the holder Lease of a VIP.
type HolderLease struct {
	// Holder has the VIP: the identity in the Lease or, if its epoch was revoked, the successor.
	Holder Identity
	// Recorded is the identity in the Lease. Author is the identity of the speaker that wrote the
	// Lease.
	Recorded, Author Identity
	// Version is the resourceVersion, empty when the Lease does not exist.
	Version string
	// Seen is when the speaker first saw this version or holder, or that the Lease is missing.
	Seen Instant
}

// VIP is an existing VIP, with its candidates.
type VIP struct {
	Name string
	// Seen is when the speaker first saw the VIP.
	Seen Instant
	// Candidates are the nodes that may hold the VIP, by their Node objects and interfaces.
	// Candidates include nodes with dead speakers.
	Candidates []string
	// Weights prefers candidates: only living candidates with the highest weight are chosen.
	// Missing nodes weigh 0.
	Weights map[string]int
	// MoveTo is the node to which a user has asked to move the VIP.
	MoveTo string
	// LeaveReason is the reason why the node may not hold the VIP, if any.
	LeaveReason string
}

// equal compares all fields except Seen.
func (v VIP) equal(o VIP) bool {
	return v.Name == o.Name && v.MoveTo == o.MoveTo && v.LeaveReason == o.LeaveReason &&
		(model.Same(v.Candidates, o.Candidates) || slices.Equal(v.Candidates, o.Candidates)) &&
		maps.Equal(v.Weights, o.Weights)
}

// View contains the knowledge on which a speaker bases its decisions.
type View struct {
	Self   Identity
	Policy Policy
	// Registered is true while the speaker has an unrevoked heartbeat.
	Registered bool
	// Stopping is set when the speaker hands all VIPs over because it stops.
	Stopping bool

	// RevokedAt is when the speaker learnt that its epoch was revoked; 0: never.
	RevokedAt Instant
	// AttemptedAt is the start of the last renewal. RenewedAt is the start of the last successful
	// renewal.
	AttemptedAt, RenewedAt Instant
	// RenewalTook is how long the answer to the last successful renewal took.
	RenewalTook time.Duration
	// WrittenAt is when the watch last showed a renewal that had no answer yet. LostAt is when the
	// speaker last gave up a renewal although the watch showed one meanwhile. 0: never.
	WrittenAt, LostAt Instant
	// RenewedAsHolder says that the last renewal is valid for as short a time as a holder's.
	RenewedAsHolder bool
	// FailedAt is the start of the last request without an answer from the API server, and ReachedAt
	// the start of the last request with an answer. AnsweredAt is when a write was last answered.
	FailedAt, ReachedAt, AnsweredAt Instant
	// ResumedAt is when the API server answered again after an outage. The speaker may have missed
	// renewals of its peers until then.
	ResumedAt Instant
	// ProbedAt is when the speaker last sent a liveness probe to all peers.
	PeersProbedAt Instant
	// CutOffAt is until when most peers did not answer the speaker; never: they still do not.
	CutOffAt Instant
	// RecordedAt is when the speaker last started to record a VIP it holds by a succession.
	RecordedAt Instant
	// FullAt is when the speaker's heartbeat last had no room for another succession.
	FullAt Instant
	// PermitUntil is Decision.PermitUntil of the last decision.
	PermitUntil Instant
	// LeftOutAt is since when the API server answers a peer, and not this speaker; 0: that is not so.
	LeftOutAt Instant

	// Provisional, ProvisionalUntil and Lost are those of the last decision.
	Provisional      map[string]Provisional
	ProvisionalUntil Instant
	Lost             map[string]bool
	Witness          Witness

	// Conflicts are the VIPs that another host announced after the permit from the last renewal had ended, with the
	// time of the first announcement. The node serves them without announcements for HandOverMin, and releases them.
	Conflicts map[string]Instant
	// HandedOver are the VIPs that the node handed over and still serves, with the start of the
	// last handover request.
	HandedOver map[string]Instant
	// SuccessorHeard is when the node last heard a successor announce any VIP the node handed over.
	SuccessorHeard map[Identity]Instant
	// GivenUp are the versions of holder Leases, by VIP, in which the speaker gave the VIP up. The Leases give no
	// permit any more, because another node may have the VIP before the answer comes.
	GivenUp map[string]string

	// Liveness is the liveness of the peers, by node. If it is nil, no liveness probes are sent, and only heartbeats
	// count.
	Liveness map[string]PeerLiveness
	// Searches are the ARP or NDP searches for the VIPs of silent holders, by node.
	Searches map[string]Search
	// Peers are the peers by node.
	Peers map[string]Peer
	// Leases are the holder Leases by VIP, also those of deleted VIPs.
	Leases map[string]HolderLease
	// Existing VIPs, in the order of their names.
	VIPs []VIP
}

// Decision lists the next actions of a speaker.
type Decision struct {
	// Hold names the VIPs to hold until PermitUntil. The node may announce the VIPs, except for the
	// VIPs in Leaving.
	Hold        []string
	PermitUntil Instant
	// Leaving names the VIPs the node hands over, and serves until their successors announce them.
	Leaving []string
	// Unconfirmed says that PermitUntil is later than the speaker's own renewals allow, by the
	// policy Hold.
	Unconfirmed bool

	// Provisional has the VIPs that their holders in the Leases do not serve. HeldProvisionally names those in
	// Hold, which the node may announce until ProvisionalUntil.
	Provisional       map[string]Provisional
	HeldProvisionally []string
	ProvisionalUntil  Instant
	// Probe lists the VIPs to probe by ARP or NDP, because they may be vacant or have two holders.
	Probe []string
	// Lost are the peers that count for no quorum. Witness lists VIPs on whose LAN to probe for any other host.
	Lost    map[string]bool
	Witness []string
	// LeftOut says that the API server answers a peer, and not this speaker.
	LeftOut bool

	// ProbePeers says to send a liveness probe to all peers. LacksAPI says that the API server does not answer this
	// speaker.
	ProbePeers, LacksAPI bool
	// Missed names the holders whose silence is the reason for the probes.
	Missed []string
	// WatchPeers names the peers whose silence the node should notice at once, sorted.
	WatchPeers []string
	// Search lists VIPs to probe by ARP or NDP, by the silent holder.
	Search map[string][]string
	// CutOff says that most peers do not answer the speaker.
	CutOff bool
	// PeerStates has the state of each peer that has ever answered.
	PeerStates map[string]PeerState

	// Renew says to renew the heartbeat. AbortRenewal says to cancel the renewal under way.
	Renew, AbortRenewal bool
	// Revoke lists the peers to revoke.
	Revoke []Revocation
	// Acquire lists the VIPs to acquire, and HandOver the VIPs to hand over. Each needs a write of
	// the holder Lease.
	Acquire, HandOver []Move
	// HandOverAtOnce replaces HandOver if there are many VIPs. The next renewal hands all VIPs
	// over: the renewal ends the speaker's epoch, names the successors, and begins the next epoch.
	HandOverAtOnce []Move
	// Record is a VIP that the node holds by a succession, and whose holder Lease to write next.
	Record []Move
	// GiveUp names the VIPs that the node must leave and no other node can have. Delete names the
	// deleted VIPs whose holder Leases to delete. Both wait until the datapath released the VIPs.
	GiveUp, Delete []string

	// Alive are the nodes with living speakers, including this node.
	Alive map[string]bool
	// Wake is when to decide again if nothing changes.
	Wake Instant
}

// Revocation ends the epoch of a peer.
type Revocation struct {
	Peer
	Reason string
	// Successors are the next holders of the VIPs, by VIP. VIPs that no node can hold are missing.
	Successors map[string]Identity
}

// Move gives a VIP to a holder.
type Move struct {
	VIP    string
	To     Identity
	Reason string
}
