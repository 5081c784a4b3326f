package handover

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// An old holder with a bad cable answers often enough to prove every client, but TCP hardly moves through it. So once a proven
// client's probe is lost, the new holder measures the loss with a burst of separately numbered probes in each tick. The bursts do
// not depend on the number of clients or VIPs. They stop when the score is back at 0.
//
// If the path loses 10 % of the round trips, the score reaches maxLossScore less than once in 10^23 ticks. At 44 %, which is
// a quarter in each direction, that takes 5 s on average.

const (
	// burstSize is the number of probes in a burst. Each has its own lane, because conntrack expects one answer for each port.
	burstSize = 8
	// toleratedLosses is how many probes a burst may lose. The score changes by the difference, and rises by maxLossStep at most.
	// So a loss must last for at least 3 s.
	toleratedLosses, maxLossStep, maxLossScore = 2, 2, 24
)

// lossMeter measures the loss on the path to one old holder.
type lossMeter struct {
	// client is the last proven one whose probe was lost.
	client model.PassedClient
	// numbers are those of the last burst.
	numbers []uint32
	score   int
}

// record scores the last burst. A burst without any answer shows an outage or a filter instead, which maxMisses handles.
func (m *lossMeter) record(answered map[uint32]bool) {
	lost := 0
	for _, number := range m.numbers {
		if !answered[number] {
			lost++
		}
	}
	if lost == burstSize {
		m.score--
	} else {
		m.score += min(lost-toleratedLosses, maxLossStep)
	}
}

// suspectLoss starts to measure the path to an old holder, unless that is under way.
func (t *Tracker) suspectLoss(to netip.Addr, client model.PassedClient) {
	if t.lossMeters[to] == nil {
		t.lossMeters[to] = &lossMeter{}
	}
	t.lossMeters[to].client = client
}

// judgeLosses scores the last bursts, and returns the old holders whose paths lose too much.
func (t *Tracker) judgeLosses(answered map[uint32]bool) (lossy map[netip.Addr]bool) {
	lossy = map[netip.Addr]bool{}
	for to, m := range t.lossMeters {
		m.record(answered)
		lossy[to] = m.score >= maxLossScore
		if lossy[to] || m.score <= 0 {
			delete(t.lossMeters, to)
		}
	}
	return lossy
}

// nextBursts returns a burst for each path that is being measured.
func (t *Tracker) nextBursts() (probes []probe) {
	for to, m := range t.lossMeters {
		m.numbers = m.numbers[:0]
		for i := range burstSize {
			number := t.nextNumber()
			m.numbers = append(m.numbers, number)
			probes = append(probes, probe{m.client, to, number, burstSize + i})
		}
	}
	return probes
}
