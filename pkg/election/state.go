package election

import (
	"cmp"
	"maps"
	"slices"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/klog/v2"
)

// State contains one speaker's knowledge of the election, and the rules by which events change it.
// State has no client, no lock and no clock: Elector passes events in and sends the resulting
// requests. The simulation in the tests uses the same State, and therefore tests the real rules.
type State struct {
	timing Timing
	logger klog.Logger
	// wallClock gives the times that Leases have for display. The election never compares these times.
	wallClock func() time.Time

	view    View
	status  Status
	signals Signals

	info          Info                 // of the node
	participates  bool                 // SetInfo was called
	vipsKnown     bool                 // SetVIPs was called after the peers were known
	boundVIPs     map[string]bool      // in the kernel; nil until the datapath reported
	aliveNodes    map[string]bool      // at the last decision
	peerStates    map[string]PeerState // of the peers at the last decision
	inherited     Inheritance          // see Inherit
	nodeWithMAC   map[string]string    // of all interfaces that peers have ever had
	firstDecision Instant
	restoredAt    Instant // see LeaseRestored

	// previousEnded is when the previous process of the node had ended at the latest: see joinsAt.
	previousEnded Instant
	// announcingUntil is when the node will have announced many VIPs that came at once.
	announcingUntil Instant
	// nextSelf is the speaker's identity after a handover at once, while the answer is missing.
	nextSelf     Identity
	reported     PeerStatuses       // View.Infos as records; nil: outdated
	renewalsSeen map[string]Instant // of peers, by node
	// withoutHeartbeat has the time at which the heartbeat of a peer was deleted.
	withoutHeartbeat map[string]Instant
	// silentPeers and cannotWritePeers are those of the last decision, in order: see PeerStatus.
	silentPeers, cannotWritePeers []string

	leases          map[string]*coordinationv1.Lease // the newest known versions, by name
	deletedVersions map[string]uint64                // deleted versions, until the watch confirms
	successions     Successions
	successionsFrom map[string]*coordinationv1.Lease // heartbeats with successions, by node

	requests requests
	roster   rosterState
	rest     restState
}

// Signals list the actions that a change of a State requires.
type Signals struct {
	StatusChanged bool
	Decide        bool // Next may return another step now
	Revoked       bool // a peer revoked the speaker's epoch
	// RestingChanged says that the speaker or a peer began or ended a rest: see Skipped.
	RestingChanged bool
	// PeerStates has the state of each peer, after a decision. PeerStateChanges lists the changes, each as the old and
	// the new state of a peer.
	PeerStates       map[string]PeerState
	PeerStateChanges [][2]PeerState
}

// Step lists the actions that follow from a decision.
type Step struct {
	// Requests are independent of each other. Pass every answer to State.Answered.
	Requests []*Request
	// AbortRenewal says to cancel the renewal under way, because no answer would come.
	AbortRenewal bool
	Probes
	// Wake is when to call Next again if nothing happens.
	Wake Instant
}

// NewState makes the State of a speaker that knows nothing yet. The policy is Hold if empty.
func NewState(
	node string, timing Timing, policy Policy, wallClock func() time.Time, logger klog.Logger,
) *State {
	return &State{
		timing: timing, logger: logger, wallClock: wallClock,
		view: View{
			Self: Identity{Node: node}, Policy: cmp.Or(policy, Hold),
			Peers: map[string]Peer{}, Leases: map[string]HolderLease{},
			HandedOver: map[string]Instant{}, SuccessorHeard: map[Identity]Instant{}, FirstAnnounced: map[string]Instant{},
			States: map[string]VIPState{}, Rivals: map[string]string{}, GivenUp: map[string]string{},
			Searches: map[string]Search{}, Watches: map[NodeLink]LinkWatch{}, Infos: map[string]Info{},
			Witnesses: map[string]Probe{}, ProbesPass: map[string]bool{},
			OffLinkAt: map[NodeLink]Instant{}, ProbeHeardAt: map[NodeLink]Instant{},
		},
		withoutHeartbeat: map[string]Instant{},
		nodeWithMAC:      map[string]string{}, renewalsSeen: map[string]Instant{},
		leases: map[string]*coordinationv1.Lease{}, deletedVersions: map[string]uint64{},
		successions: Successions{}, successionsFrom: map[string]*coordinationv1.Lease{},
		requests: requests{underWay: map[string]bool{}, failedAt: map[string]Instant{}},
	}
}

// TakeSignals returns the signals of all changes since the last call.
func (s *State) TakeSignals() Signals {
	signals := s.signals
	s.signals = Signals{}
	return signals
}

// Next decides what the speaker does now.
func (s *State) Next(now Instant) Step {
	if s.rest.rests {
		return s.nextAtRest(now)
	}
	if !s.participates {
		return Step{Wake: now.Add(s.timing.RenewEvery)}
	}
	if joins := s.joinsAt(now); now < joins {
		return Step{Wake: joins}
	}
	s.firstDecision = cmp.Or(s.firstDecision, now)
	if s.requests.underWay[keyRenew] && s.view.AttemptedAt > 0 && now > s.view.AttemptedAt.Add(s.timing.RenewEvery) {
		s.view.SlowAt = now
	}
	s.settle(now)
	s.findSpare(now)
	s.forgetHandedOver(now)
	s.forgetRemovedNodes(now)
	decision := Decide(now, s.timing, s.view)
	s.setStates(now, decision)
	s.setHeld(now, decision)
	s.recordPeers(now, decision)
	s.startProbes(now, decision)
	step := Step{AbortRenewal: decision.AbortRenewal, Probes: decision.Probes, Wake: decision.Wake}
	s.startRequests(now, decision, &step)
	s.syncRoster(now, &step)
	s.restIfIdle(now, &step)
	return step
}

// recordPeers stores what a decision has found out about the peers.
func (s *State) recordPeers(now Instant, decision Decision) {
	if !maps.Equal(s.aliveNodes, decision.Alive) {
		s.aliveNodes = decision.Alive
		s.signals.StatusChanged = true
	}
	s.view.CutOffAt = min(s.view.CutOffAt, now)
	if decision.CutOff {
		s.view.CutOffAt = never
	}
	if decision.HearsNobody && len(decision.Witness) == 0 && !s.view.Witnesses[Uplink].Running {
		s.view.ResumedAt = now // for the peers this is an outage of the API server
	}
	if !slices.Equal(s.view.LinkFaults, decision.LinkFaults) {
		s.logger.Info("The list of nodes that hold a VIP but do not answer ARP or NDP requests for it has changed", "faults", decision.LinkFaults)
		s.view.LinkFaults = decision.LinkFaults
		s.renewAtOnce()
	}
	s.recordPeerStates(now, decision.PeerStates)
}

// startProbes records the probes that begin now.
func (s *State) startProbes(now Instant, decision Decision) {
	if decision.ProbePeers {
		s.view.PeersProbedAt = now
	}
	for _, link := range decision.Witness {
		s.view.Witnesses[link] = Probe{StartedAt: now, Running: true, HeardAt: s.view.Witnesses[link].HeardAt}
	}
	s.view.Watches = decision.Watches
	s.startSearches(now, decision)
}

// startRequests adds the requests that carry out a decision.
func (s *State) startRequests(now Instant, decision Decision, step *Step) {
	if decision.Renew {
		s.startRequest(now, step, keyRenew, func() *Request {
			s.view.AttemptedAt = now
			return s.renew(now, decision.HandOverAtOnce)
		})
	}
	for _, revocation := range decision.Revoke {
		s.startRequest(now, step, HeartbeatName(revocation.Node), func() *Request {
			return s.revoke(revocation)
		})
	}
	if s.nextSelf != (Identity{}) {
		return // Holder Leases would name an epoch that may have ended.
	}
	for _, move := range decision.Record {
		s.view.RecordedAt = now
		s.startRequest(now, step, keyRecord, func() *Request { return s.writeHolder(now, move) })
	}
	moves := decision.HandOver
	if s.vipsKnown {
		moves = slices.Concat(decision.Acquire, moves)
	}
	for _, move := range moves {
		s.startRequest(now, step, HolderLeaseName(move.VIP), func() *Request {
			return s.writeHolder(now, move)
		})
	}
	for _, vip := range slices.DeleteFunc(decision.GiveUp, s.isBound) {
		s.startRequest(now, step, HolderLeaseName(vip), func() *Request { return s.giveUp(vip) })
	}
	for _, vip := range slices.DeleteFunc(decision.Delete, s.isBound) {
		s.startRequest(now, step, HolderLeaseName(vip), func() *Request { return s.deleteHolder(vip) })
	}
}

// setHeld stores which VIPs the node may hold.
func (s *State) setHeld(now Instant, decision Decision) {
	if len(s.status.Hold) > 0 && len(decision.Hold) == 0 && now >= decision.PermitUntil {
		s.logger.Info("Releasing all VIPs, because this speaker could not confirm in time that it still holds "+
			"them", "vips", len(s.status.Hold))
	}
	if len(decision.Hold) > len(s.status.Hold)+s.timing.HandOverSingly {
		s.announcingUntil = now.Add(s.timing.HandOverMax)
	}
	if !slices.Equal(s.status.Hold, decision.Hold) ||
		!slices.Equal(s.status.Leaving, decision.Leaving) || !slices.Equal(s.status.LongLived, decision.LongLived) {
		s.signals.StatusChanged = true
	}
	s.status.Hold = decision.Hold
	s.status.Leaving = decision.Leaving
	s.status.LongLived = decision.LongLived
	s.status.Provisional = decision.Provisional
	s.status.PermitUntil = decision.PermitUntil
	s.view.PermitUntil = decision.PermitUntil
}

// SetVIPs sets the existing VIPs with their candidates, in the order of their names. from is the
// status from which the caller derived the candidates. The speaker acquires no VIP before the
// first call with a settled status: without knowledge of its peers the speaker would take all
// VIPs.
func (s *State) SetVIPs(now Instant, vips []VIP, from Status) {
	if from.Settled && from.RestGeneration == s.rest.generation && !s.vipsKnown {
		s.vipsKnown = true
		s.signals.Decide = true
	}
	before := make(map[string]*VIP, len(s.view.VIPs))
	for i, vip := range s.view.VIPs {
		before[vip.Name] = &s.view.VIPs[i]
	}
	changed := len(vips) != len(s.view.VIPs)
	for i := range vips {
		vips[i].Seen = now
		if last := before[vips[i].Name]; last != nil {
			vips[i].keepTimes(last, now)
			if last.NoCarrier && !vips[i].NoCarrier { // the switch may have stopped forwarding before it took the carrier
				s.forgetSearch(s.view.serverOf(last.Name))
			}
		}
		changed = changed || !vips[i].equal(s.view.VIPs[i])
	}
	if changed {
		s.view.VIPs = vips
		s.signals.Decide = true
	}
}

// SetInfo sets the description of the node for the peers. The first call makes the speaker take
// part.
func (s *State) SetInfo(info Info) {
	if s.participates && s.info.encode() == info.encode() {
		return
	}
	s.info = info
	s.participates = true
	s.renewAtOnce()
}

func (s *State) renewAtOnce() {
	s.view.AttemptedAt = 0
	s.signals.Decide = true
}

// isBound reports whether the node may still have a VIP bound.
func (s *State) isBound(vip string) bool { return s.boundVIPs == nil || s.boundVIPs[vip] }

// SetBound sets which VIPs are bound on the node. The speaker gives a VIP up only after the node
// has unbound the VIP.
func (s *State) SetBound(bound map[string]bool) {
	if s.boundVIPs == nil || !maps.Equal(s.boundVIPs, bound) {
		s.boundVIPs = bound
		s.signals.Decide = true
	}
}

// HandOverAll makes the speaker hand all its VIPs over, because it stops.
func (s *State) HandOverAll() {
	s.view.Stopping = true
	s.renewAtOnce()
}
