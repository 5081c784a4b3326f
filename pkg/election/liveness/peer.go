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
	// version is the version of questions and answers, and noteVersion that of notes. Speakers ignore
	// other versions.
	version, noteVersion = 1, 2
	// remembered is the number of stored questions for each peer. With askAgain they last for more
	// than insist.
	remembered = 64
	// refusalLasts is how long a refusal counts. A kernel sends six refusals at once, and then one
	// a second (icmp_ratelimit).
	refusalLasts = 3 * time.Second
	// lackLasts is longer than the time between two questions of a speaker without the API server.
	lackLasts = 3 * time.Second
	// slownessHalves is the time in which faster answers halve Reach.Slowest.
	slownessHalves = 3400 * time.Millisecond
	// awayAfter is the silence after which a peer was away, and not slow. Questions wait in a frozen
	// process, or for the peer's MAC address. Their late answers say nothing about the next answer.
	awayAfter = 1500 * time.Millisecond
)

// message is a question, the answer to a question, or a note.
type message struct {
	Version int `json:"version"`
	// Nonce is the random number of the question.
	Nonce  uint64 `json:"nonce"`
	Answer bool   `json:"answer,omitempty"`
	// LacksAPI of a question asks the peer to find out whether it reaches the API server.
	election.LivenessMessage
	// Missed names holders that do not answer the sender of a question. Only some nodes watch a holder, and
	// its successor may be any other.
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

// peer is the speaker of another node. Neighbours.mu protects it.
type peer struct {
	name      string
	reach     election.PeerLiveness
	dueAt     election.Instant // of the next question
	refusedAt election.Instant
	lacksTill election.Instant // until when this speaker counts as one without the API server
	backAt    election.Instant // when the peer last answered after it was away
	doubted   bool             // the peer was silent at the last look
	questions [remembered]question
	asked     int // questions so far
}

type question struct {
	nonce uint64
	at    election.Instant
}

// newPeer returns a peer that nobody has asked. The first question comes within spread.
func newPeer(name string, now election.Instant, spread time.Duration) *peer {
	return &peer{name: name, dueAt: now.Add(rand.N(spread))}
}

// showedUp handles a question of the peer, and reports whether the next question to the peer comes
// earlier. A question is easy to forge, and so no sign of life. But a peer that starts or returns
// should count at once, because the next failure may come soon.
func (p *peer) showedUp() bool {
	if p.reach.UnansweredAt == 0 || p.reach.HeardAt > 0 && !p.doubted {
		return false
	}
	last := p.questions[(p.asked-1)%remembered].at
	p.dueAt = min(p.dueAt, last.Add(askAgain))
	return true
}

// ask returns the next question.
func (p *peer) ask(now election.Instant, lacksAPI bool) message {
	q := question{nonce: rand.Uint64(), at: now}
	p.questions[p.asked%remembered] = q
	p.asked++
	if lacksAPI {
		p.lacksTill = now.Add(lackLasts)
	}
	if p.reach.UnansweredAt == 0 {
		p.reach.UnansweredAt = now
	}
	return message{Nonce: q.nonce, LivenessMessage: election.LivenessMessage{LacksAPI: lacksAPI}}
}

// silentFor returns how long the peer has not answered.
func (p *peer) silentFor(now election.Instant) time.Duration {
	if p.reach.UnansweredAt == 0 {
		return 0
	}
	return now.Sub(p.reach.UnansweredAt)
}

// pause returns the time until the next question if the last question gets no answer.
func (p *peer) pause(now election.Instant, watched bool, others time.Duration) time.Duration {
	silent := p.silentFor(now)
	switch {
	case watched && !p.reach.Refused && p.reach.Slowest < askEvery && silent >= askEvery &&
		silent < insist:
		return askAgain
	case watched, p.reach.HeardAt > 0 && silent < others:
		return askEvery
	}
	return others
}

// look notes that the peer became silent, or that its host does not refuse any more. It reports
// whether that is news.
func (p *peer) look(now election.Instant) (news bool) {
	if p.reach.Refused && now >= p.refusedAt.Add(refusalLasts) {
		p.reach.Refused, news = false, true
	}
	if p.doubted || p.reach.HeardAt == 0 || p.silentFor(now) < max(askEvery, p.reach.Slowest) {
		return news
	}
	p.doubted = true
	return true
}

// answered records an answer, and reports whether it brings news.
func (p *peer) answered(now election.Instant, m message) (news bool) {
	for _, q := range p.questions {
		if q.nonce != m.Nonce || q.at == 0 {
			continue
		}
		r := &p.reach
		news = p.doubted || r.HeardAt == 0 || r.Refused
		if p.silentFor(now) > awayAfter {
			p.backAt = now
		}
		left := math.Exp2(-float64(now.Sub(r.HeardAt)) / float64(slownessHalves))
		r.Slowest = time.Duration(float64(r.Slowest) * left)
		if q.at >= p.backAt {
			r.Slowest = max(r.Slowest, now.Sub(q.at))
		}
		p.doubted, r.HeardAt, r.UnansweredAt, r.Refused = false, now, 0, false
		if q.at > r.SaidAt {
			// An idle peer has the API server for a moment after each renewal. That matters only in an outage.
			news = news || r.LivenessMessage != m.LivenessMessage && (now < p.lacksTill || r.LacksAPI || m.LacksAPI)
			r.LivenessMessage, r.SaidAt = m.LivenessMessage, q.at
		}
		return news
	}
	return false // the answer is forged, or too late
}

// receive handles a datagram, or a refusal.
func (n *Monitor) receive(d Datagram) {
	var m message
	if !d.Refused && (json.Unmarshal(d.Data, &m) != nil || m.Version != version) {
		if m.Version == noteVersion {
			n.receiveNote(d.From, m.Note)
		}
		return // the sender has another version
	}
	now, news, name := n.config.Clock(), false, ""
	n.mu.Lock()
	socket, p := n.socket, n.peers[d.From]
	if p != nil {
		name = p.name
		switch {
		case d.Refused:
			news = !p.reach.Refused
			p.reach.Refused, p.refusedAt = true, now
		case m.Answer:
			news = p.answered(now, m)
			if !n.watched[name] && p.reach.UnansweredAt == 0 { // the question needs no repetition
				p.dueAt = p.reach.SaidAt.Add(n.othersEvery())
			}
		case p.showedUp():
			n.wakeUp()
		}
		n.askSoon(m.Missed)
	}
	n.mu.Unlock()
	if news {
		n.config.Notify()
	}
	if p == nil || socket == nil || d.Refused || m.Answer {
		return
	}
	if m.LacksAPI {
		n.config.Asked()
	}
	answer := message{Nonce: m.Nonce, Answer: true, LivenessMessage: n.config.News(name)}
	// A lost answer is nothing new: the peer asks again.
	_ = socket.Send(netip.AddrPortFrom(d.From, uint16(n.config.Port)), answer.encode())
}

// askSoon asks the nodes that a peer misses, unless a question is under way. The caller holds mu.
func (n *Monitor) askSoon(nodes []string) {
	for _, node := range nodes[:min(len(nodes), missedMost)] {
		if p := n.peers[n.addresses[node].Unmap()]; p != nil && p.reach.UnansweredAt == 0 {
			p.dueAt = min(p.dueAt, p.reach.SaidAt.Add(askEvery))
			n.wakeUp()
		}
	}
}

func (n *Monitor) receiveNote(from netip.Addr, note json.RawMessage) {
	n.mu.Lock()
	name, known := n.names[from]
	n.mu.Unlock()
	if known {
		n.config.Told(name, note)
	}
}
