package nodeping

import (
	"testing"
	"time"
)

var (
	usual, fast = tickRate{}, tickRate{fast: true}
	// pingsToANode is the number of pings that one node gets per second in a small cluster.
	pingsToANode = map[tickRate]int{usual: 5, fast: 10}
)

func TestAFastPingerFindsADeadNodeSooner(t *testing.T) {
	const patience = 400 * time.Millisecond
	for count, within := range map[int]time.Duration{
		1: 550 * time.Millisecond, 100: 550 * time.Millisecond, 500: 950 * time.Millisecond, 1000: 1900 * time.Millisecond,
	} {
		runAtRate(t, fast, count, nil, func(n *network) {
			n.setPower(false, "n0")
			n.wantDeadAfter(patience)
			n.wantDeadAfter(within-patience, "n0")
		})
	}
}

func TestADeathNeeds33LostPings(t *testing.T) {
	runInBothModes(t, 1, nil, func(n *network) {
		time.Sleep(n.tickRate.tickDuration() / 2)
		n.setPower(false, "n0")
		n.locked(func() { n.sent = 0 })
		lost := 0
		for lost < 100 && len(n.Result().Dead) == 0 {
			n.locked(func() { lost = n.sent })
			time.Sleep(n.tickRate.tickDuration())
		}
		if lost != 33 {
			n.t.Errorf("the node is dead after %d lost pings", lost)
		}
	})
}

func TestBackendsWithoutASpeakerMayPauseForASecond(t *testing.T) {
	runInBothModes(t, 1, nil, func(n *network) {
		n.locked(func() { n.kernelOnly = true })
		n.Watch(map[Path]Target{{Node: "n0"}: {Addresses: n.nodes["n0"], Speaker: SpeakerGone}})
		n.wantNoneDead(1700 * time.Millisecond)
		n.wantDeadAfter(300*time.Millisecond, "n0")
	})
}
