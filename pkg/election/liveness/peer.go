package liveness

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
)

const (
	// version is the version of probes and answers, and noteVersion that of notes. Speakers ignore other versions.
	version     = 1
	noteVersion = 2
	// maxMessageSize is more than the longest note.
	maxMessageSize = 8 << 10
	// probesKept is the number of stored probes for each peer. With retryInterval they last for more than Timing.MaxSilence.
	probesKept = 64
	// refusalLasts is how long a refusal counts. A kernel sends six refusals at once, and then one
	// a second (icmp_ratelimit).
	refusalLasts = 3 * time.Second
	// noAPIWindow is how long this speaker counts as lacking the API server after sending a probe with LacksAPI. The
	// window is longer than the time between two such probes.
	noAPIWindow = 3 * time.Second
	// slowestHalfLife is the half-life of PeerLiveness.Slowest while replies are faster.
	slowestHalfLife = 3400 * time.Millisecond
	// awayAfter is the silence after which a peer was away, and not slow. Probes wait in a frozen process, or for the
	// peer's MAC address. Their late answers say nothing about the next answer.
	awayAfter = 1500 * time.Millisecond
)

// message is a probe, the answer to a probe, or a note.
type message struct {
	Version int `json:"version"`
	// Nonce is the random number of the probe.
	Nonce  uint64 `json:"nonce"`
	Answer bool   `json:"answer,omitempty"`
	// LacksAPI in a probe asks the peer to find out whether it reaches the API server.
	election.LivenessMessage
	// Missed names holders that do not answer the sender of a probe. Only some nodes watch a holder, and its successor
	// may be any other.
	Missed []string        `json:"missed,omitempty"`
	Note   json.RawMessage `json:"note,omitempty"`
}

func (m message) encode() []byte {
	m.Version = version
	if m.Note != nil {
		m.Version = noteVersion
	}
	data, err := json.Marshal(m)
	if err != nil {
		return nil // only for a note that is no JSON
	}
	return data
}

// intervals has probeInterval and retryInterval, or half of each.
type intervals struct{ probe, retry time.Duration }

func newIntervals(fast bool) intervals {
	if fast {
		return intervals{probe: probeInterval / 2, retry: retryInterval / 2}
	}
	return intervals{probe: probeInterval, retry: retryInterval}
}

// peer is the speaker of another node. Monitor.mu protects it.
type peer struct {
	name       string
	intervals  intervals
	state      election.PeerLiveness
	dueAt      election.Instant // of the next probe
	noAPIUntil election.Instant // until when this speaker counts as one without the API server
	backAt     election.Instant // when the peer last answered after it was away
	suspected  bool             // an answer was overdue at the last check
	probes     [probesKept]sentProbe
	probeCount int // probes so far
}

type sentProbe struct {
	nonce uint64
	at    election.Instant
}

// newPeer returns a peer that was never probed. Its first probe is due at a random time within spread.
func newPeer(name string, every intervals, now election.Instant, spread time.Duration) *peer {
	return &peer{name: name, intervals: every, dueAt: now.Add(rand.N(spread))}
}

// handleProbe handles a probe from the peer, and reports whether the next probe to the peer comes earlier. A probe is
// easy to forge, and so does not prove that the peer lives. But a peer that starts or returns should count at once,
// because the next failure may come soon.
func (p *peer) handleProbe() bool {
	answersInTime := p.state.HeardAt > 0 && !p.suspected
	if p.state.UnansweredAt == 0 || answersInTime {
		return false
	}
	last := p.probes[(p.probeCount-1)%probesKept].at
	p.dueAt = min(p.dueAt, last.Add(p.intervals.retry))
	return true
}

// nextProbe records and returns the next probe.
func (p *peer) nextProbe(now election.Instant, lacksAPI bool) message {
	q := sentProbe{nonce: rand.Uint64(), at: now}
	p.probes[p.probeCount%probesKept] = q
	p.probeCount++
	if lacksAPI {
		p.noAPIUntil = now.Add(noAPIWindow)
	}
	if p.state.UnansweredAt == 0 {
		p.state.UnansweredAt = now
	}
	return message{Nonce: q.nonce, LivenessMessage: election.LivenessMessage{LacksAPI: lacksAPI}}
}

// unansweredFor returns how long the peer has not answered.
func (p *peer) unansweredFor(now election.Instant) time.Duration {
	if p.state.UnansweredAt == 0 {
		return 0
	}
	return now.Sub(p.state.UnansweredAt)
}

// nextInterval returns the time until the next probe if the last probe gets no answer.
func (p *peer) nextInterval(now election.Instant, watched bool, others time.Duration) time.Duration {
	unanswered := p.unansweredFor(now)
	overdue := unanswered - max(p.intervals.probe, p.state.Slowest)
	justMissed := overdue >= 0 && overdue < retryWindow
	switch {
	case watched && justMissed && !p.state.Refused:
		return p.intervals.retry
	case watched, p.state.HeardAt > 0 && unanswered < others:
		return p.intervals.probe
	}
	return others
}

// checkTimeouts records that an answer is overdue, or that the peer's host no longer refuses probes. It reports whether
// either has just happened.
func (p *peer) checkTimeouts(now election.Instant) (changed bool) {
	if p.state.Refused && now >= p.state.RefusedAt.Add(refusalLasts) {
		p.state.Refused = false
		changed = true
	}
	if p.suspected || p.state.HeardAt == 0 || p.unansweredFor(now) < max(p.intervals.probe, p.state.Slowest) {
		return changed
	}
	p.suspected = true
	return true
}

// handleReply records a reply, and reports whether it changes anything that the election should know.
func (p *peer) handleReply(now election.Instant, m message) (changed bool) {
	for _, q := range p.probes {
		if q.nonce != m.Nonce || q.at == 0 {
			continue
		}
		r := &p.state
		changed = p.suspected || r.HeardAt == 0 || r.Refused
		if p.unansweredFor(now) > awayAfter {
			p.backAt = now
		}
		left := math.Exp2(-float64(now.Sub(r.HeardAt)) / float64(slowestHalfLife))
		r.Slowest = time.Duration(float64(r.Slowest) * left)
		if q.at >= p.backAt {
			r.Slowest = max(r.Slowest, now.Sub(q.at))
		}
		p.suspected = false
		r.HeardAt = now
		r.UnansweredAt = 0
		r.Refused = false
		if q.at > r.ProbeSentAt {
			// An idle peer has the API server for a moment after each renewal. That matters only in an outage.
			inOutage := now < p.noAPIUntil || r.LacksAPI || m.LacksAPI
			if inOutage && r.LivenessMessage != m.LivenessMessage {
				changed = true
			}
			r.LivenessMessage = m.LivenessMessage
			r.ProbeSentAt = q.at
		}
		return changed
	}
	return false // the answer is forged, or too late
}

// receive handles a datagram, or a refusal.
func (n *Monitor) receive(d Datagram) {
	n.mu.Lock()
	name, known := n.names[d.From]
	n.mu.Unlock()
	if !known || len(d.Data) > maxMessageSize {
		return
	}
	var m message
	if !d.Refused && (json.Unmarshal(d.Data, &m) != nil || m.Version != version) {
		if m.Version == noteVersion {
			n.config.OnNote(name, m.Note)
		}
		return // the sender has another version
	}
	now := n.config.Clock()
	changed := false
	n.mu.Lock()
	socket, p := n.socket, n.peers[d.From]
	if p != nil {
		switch {
		case d.Refused:
			changed = !p.state.Refused || n.watched[name]
			p.state.Refused = true
			p.state.RefusedAt = now
		case m.Answer:
			changed = p.handleReply(now, m)
			if !n.watched[name] && p.state.UnansweredAt == 0 { // the probe needs no repetition
				p.dueAt = p.state.ProbeSentAt.Add(n.intervalForUnwatched())
			}
		case p.handleProbe():
			n.wakeUp()
		}
		n.probeSoon(m.Missed)
	}
	n.mu.Unlock()
	if changed {
		n.config.Notify()
	}
	wantsAnswer := !d.Refused && !m.Answer
	if !wantsAnswer || p == nil || socket == nil {
		return
	}
	if m.LacksAPI {
		n.config.CheckAPI()
	}
	answer := message{Nonce: m.Nonce, Answer: true, LivenessMessage: n.config.Reply(name)}
	// A lost reply does no harm: the peer probes again.
	_ = socket.Send(netip.AddrPortFrom(d.From, uint16(n.config.Port)), answer.encode())
}

// probeSoon probes the nodes that a peer misses, unless a probe is under way. The caller holds mu.
func (n *Monitor) probeSoon(nodes []string) {
	for _, node := range nodes[:min(len(nodes), maxMissed)] {
		if p := n.peers[n.addresses[node].Unmap()]; p != nil && p.state.UnansweredAt == 0 {
			p.dueAt = min(p.dueAt, p.state.ProbeSentAt.Add(p.intervals.probe))
			n.wakeUp()
		}
	}
}
