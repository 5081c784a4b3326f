package leaseless

import (
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

func (p *place) movesTo(want handOver, when string) {
	p.Helper()
	p.next(p.now)
	if got := p.vips[testVIP].move.handOver; got != want {
		p.Fatalf("%s: the move is %+v, want %+v", when, got, want)
	}
}

func (p *place) finds(report Report) { p.setReports(p.now, map[string]Report{testVIP: report}) }

func (p *place) losesBackends() {
	info := p.info
	info.BackendsUnreachable = []string{testVIP}
	p.setInfo(info)
}

func failsCheck(b *heartbeat) { b.Reports = map[string]Report{testVIP: failing} }
func missesLB2(b *heartbeat)  { b.Hears = map[string]costs{"lb9": nil} }

func TestOnlyAHolderWithoutBackendsWaitsForANewPeer(t *testing.T) {
	p := newPlace(t, testVIP)
	p.finds(failing)
	p.hears(3, nil)
	p.movesTo(handOver{"lb3", "its check web fails"}, "with a dead server")

	p = newPlace(t, testVIP)
	p.losesBackends()
	p.listens(steadyAfter-heartbeatInterval, talk{3: nil})
	p.movesTo(handOver{}, "before the peer has checked its backends")
	p.stopping = true
	p.movesTo(handOver{"lb3", "fairlead-lb is stopping"}, "at a stop")
}

func TestWithoutASuccessorOnlyAHostThatCannotServeLetsGo(t *testing.T) {
	p := newPlace(t, testVIP)
	p.stopping = true
	p.listens(time.Second, talk{3: missesLB2})
	p.holds(true, "while it stops")

	p = newPlace(t, testVIP)
	p.setVIPs([]election.VIP{{Name: testVIP}})
	p.next(p.now)
	p.holds(false, "after its kernel refused the VIP")
}

func TestOnlyARealFailureRestartsTheDelayOfAPreemption(t *testing.T) {
	moved := handOver{"lb3", "its check web fails"}
	for when, c := range map[string]struct {
		meanwhile talk
		lasts     time.Duration
		want      handOver
	}{
		"after lost messages of the peer": {nil, time.Second, moved},
		"after lost messages to the peer": {talk{3: missesLB2}, time.Second, moved},
		"after a failed check":            {talk{3: failsCheck}, time.Second, handOver{}},
		"after a reboot":                  {nil, presentFor + time.Second, handOver{}},
	} {
		p := newPlace(t, testVIP)
		p.setSettings(preempting(Preemption{Delay: 4 * time.Second}))
		p.finds(Report{Priority: 90, Failure: failing.Failure})
		p.listens(time.Second, talk{3: nil})
		p.listens(c.lasts, c.meanwhile)
		p.listens(2500*time.Millisecond, talk{3: nil})
		p.movesTo(c.want, when)
	}
}

func TestAFollowerStaysWithItsLeader(t *testing.T) {
	const leader = "192.0.2.11"
	p := newPlace(t, testVIP)
	p.setHosts(map[string][]netip.Addr{testVIP: p.listed, leader: p.listed}, "file")
	p.setSettings(Settings{MovesWith: map[string]string{testVIP: leader}})
	p.pass(2 * listenFor)
	p.losesBackends()
	p.listens(steadyAfter+acceptWithin/2, talk{3: func(b *heartbeat) { b.FailedVIPs = []string{leader} }})
	p.movesTo(handOver{}, "while no peer can take the leader")
}

func TestAMoveFollowsWhatTheSuccessorDoes(t *testing.T) {
	moving := handOver{"lb3", "a user requested the move"}
	for when, c := range map[string]struct {
		then talk
		want handOver
	}{
		"while it holds the VIP":     {talk{3: holdsVIP}, moving},
		"while it hands the VIP on":  {talk{3: handsTo("lb1")}, moving},
		"when it hands the VIP back": {talk{3: handsTo("lb2")}, handOver{}},
		"when it has let go":         {talk{3: nil}, handOver{}},
		"when it has died":           {nil, handOver{}},
	} {
		p := newPlace(t, testVIP)
		p.hears(3, nil)
		if err := p.moveTo(p.now, testVIP, ""); err != nil {
			t.Fatal(err)
		}
		wantProblem(t, p.moveTo(p.now, testVIP, ""), "already moving")
		p.hears(3, holdsVIP)
		p.listens(peerTimeout+heartbeatInterval, c.then)
		p.holds(true, when)
		p.movesTo(c.want, when)
	}
}

func TestOnlyAPeerThatHearsTheHolderIsASuccessor(t *testing.T) {
	p := newPlace(t, testVIP)
	p.hears(1, missesLB2)
	wantProblem(t, p.moveTo(p.now, testVIP, "lb1"), "cannot take")
	if p.canHandOver() {
		t.Error("a restart would drop the VIP, although nobody takes it")
	}
	p.hears(3, nil)
	if !p.canHandOver() {
		t.Error("a stop would leave the VIP without a program")
	}
	standby := newPlace(t)
	standby.hears(3, nil)
	if standby.canHandOver() {
		t.Error("a VIP that the host does not hold decides about its stop")
	}
}

func TestACommandMayChooseAmongFailingHosts(t *testing.T) {
	p := newPlace(t, testVIP)
	p.finds(failing)
	p.hears(3, failsCheck)
	if err := p.moveTo(p.now, testVIP, "lb3"); err != nil {
		t.Error(err)
	}
}

func TestWithoutAnnouncementsTheOldHolderServesForALimitedTime(t *testing.T) {
	p := newPlace(t, testVIP)
	p.pass(time.Minute)
	p.stopping = true
	p.hears(3, nil)
	p.listens(handOverMax-heartbeatInterval, talk{3: holdsVIP})
	p.holds(true, "while neighbours may still send to it")
	p.listens(heartbeatInterval, talk{3: holdsVIP})
	p.holds(false, "at the limit")
}
