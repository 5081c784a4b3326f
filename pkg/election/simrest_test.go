package election

import (
	"errors"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/seeds"
)

// toggleOnActiveList puts a node on the active list, or takes it off. One node stays on the active list.
func (s *sim) toggleOnActiveList(n *simNode) {
	next, anyCalled := &ActiveList{Members: map[string]Member{}}, false
	for _, node := range s.nodes {
		called := s.activeList.Includes(node.name) != (node == n)
		next.Members[node.name], anyCalled = Member{OnActiveList: called}, anyCalled || called
	}
	if anyCalled {
		s.activeList = next
		s.updateCandidates()
	}
}

// spareWeights returns the weights that package plan gives to the nodes that are not on the active list.
func (s *sim) spareWeights() map[string]int {
	weights := map[string]int{}
	for _, node := range s.nodes {
		if !node.keepalivesOff && !s.activeList.Includes(node.name) {
			weights[node.name] = -1
		}
	}
	return weights
}

// changeActivity does what Elector does when a speaker becomes inactive or active again.
func (s *sim) changeActivity(n *simNode) {
	n.heldVIPs, n.leaving, n.liveness = nil, nil, map[string]PeerLiveness{}
	if n.state.IsInactive() {
		s.inactive++
		return
	}
	n.synced, n.inbox = false, nil
	s.list(n)
	s.updateCandidates()
}

// playActiveLists runs fault schedules in which the active list changes. It fails if no speaker ever became inactive.
func playActiveLists(t *testing.T, with simConfig, check func(*sim) func() error, kinds ...faultKind) {
	t.Helper()
	inactive := 0
	with.activeLists = true
	first, count := defaultSeeds()
	largest := seeds.From(t, first+2, count) // so that a short run has four and five nodes
	playSeeds(t, largest, with, check, func(s *sim) error {
		inactive += s.inactive
		return checkAllHeld(s)
	}, append(kinds, isCalled, isCalled, isCalled)...)
	if inactive == 0 && seeds.AreDefault() {
		t.Error("no speaker rested")
	}
}

func TestSimulatedRostersNeverGiveTwoHolders(t *testing.T) {
	t.Parallel()
	kinds := []faultKind{freezes, isKilled, losesAPI, isSlow, heals, isCordoned, isWanted, apiAway}
	for nodes := range 2 {
		playActiveLists(t, simConfig{policy: Release, noKeepalives: nodes, slowMessageRate: 20}, checkOneAnnouncer, kinds...)
		playActiveLists(t, simConfig{policy: Release, noKeepalives: nodes, liveness: true}, checkOneUnrevoked, append(kinds, losesLAN)...)
	}
}

func TestSimulatedRostersMoveNothing(t *testing.T) {
	t.Parallel()
	for nodes := range 2 {
		playActiveLists(t, simConfig{policy: Hold, noKeepalives: nodes, liveness: true},
			func(s *sim) func() error { return bothChecks(checkAlwaysServed(s), checkNoMoves(s)) })
	}
}

// inactiveFour returns a cluster of seven whose last four nodes are inactive, after a quiet start.
func inactiveFour(t *testing.T) *sim {
	t.Helper()
	const called = 3
	s := newSim(2, simConfig{nodes: 7, vips: 4, policy: Hold, liveness: true, activeLists: true})
	for _, n := range s.nodes[called:] {
		n.cordoned = true // so that it keeps no VIP from the start
		s.toggleOnActiveList(n)
	}
	if err := s.run(40*time.Second, checkAlwaysServed(s)); err != nil {
		t.Fatal(err)
	}
	if s.inactive != len(s.nodes)-called {
		t.Fatalf("%d speakers rest, want %d", s.inactive, len(s.nodes)-called)
	}
	s.takeovers = 0
	s.injectFault(fault{kind: allAreWell})
	return s
}

func TestSimulatedRestingSpeakersCountInNoMajority(t *testing.T) {
	t.Parallel()
	s := inactiveFour(t)
	s.apiDown = true
	if err := s.run(3*time.Minute, checkAlwaysServed(s)); err != nil {
		t.Fatal(err)
	}
	s.apiDown = false
	if err := s.run(5*time.Minute, bothChecks(checkAlwaysServed(s), checkNoMoves(s))); err != nil {
		t.Fatal(err)
	}
}

func TestSimulatedRestEndsWhenAllOthersHaveDied(t *testing.T) {
	t.Parallel()
	s := inactiveFour(t)
	for _, n := range s.nodes[:3] {
		n.down, n.killed = true, true
	}
	if err := errors.Join(s.run(s.now+70*time.Second, checkOneUnrevoked(s)), checkAllHeld(s)); err != nil {
		t.Fatalf("70 s after the last speaker that took part has died: %v", err)
	}
}

// A node that seems to have no speaker is not a candidate. If a peer looked like that while it becomes active again, a
// holder that waits for the peer would release its VIP.
func TestAWakingPeerNeverSeemsToHaveNoSpeaker(t *testing.T) {
	t.Parallel()
	s := inactiveFour(t)
	observer, waking := s.nodes[0], s.nodes[6]
	s.toggleOnActiveList(waking)
	lives := false
	s.playFor(t, 10*time.Second, func() error {
		status := observer.state.Status(s.clock(observer))
		peer := status.Peers.Find(waking.name)
		lives = peer.Alive
		if !lives && !peer.Info().Inactive {
			return errors.New("the peer neither rests nor lives")
		}
		return nil
	})
	if !lives {
		t.Error("the peer still rests")
	}
}
