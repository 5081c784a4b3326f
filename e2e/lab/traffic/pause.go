package traffic

import (
	"sync"
	"time"
)

// tickEvery is the resolution of a pauseMeter.
const tickEvery = 50 * time.Millisecond

// pauseMeter measures for how long this process did not run although it wanted to.
type pauseMeter struct {
	mu       sync.Mutex
	lastTick time.Time
	longest  time.Duration
}

// run ticks until stop is closed.
func (m *pauseMeter) run(stop <-chan struct{}) {
	for ticks := time.Tick(tickEvery); ; {
		select {
		case <-stop:
			return
		case <-ticks:
			m.tick()
		}
	}
}

func (m *pauseMeter) tick() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.longest, m.lastTick = max(m.longest, now.Sub(m.lastTick)-tickEvery), now
}

// take returns the longest pause since the last call.
func (m *pauseMeter) take() (longest time.Duration) {
	m.tick() // a pause may have ended just now
	m.mu.Lock()
	defer m.mu.Unlock()
	longest, m.longest = m.longest, 0
	return longest
}
