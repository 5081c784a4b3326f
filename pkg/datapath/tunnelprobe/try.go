package tunnelprobe

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// attempts is how often the packet for a frontend is sent before the frontend fails. The last one is
	// small. The pause between attempts doubles from firstPause to lastPause.
	attempts              = 6
	firstPause, lastPause = 100 * time.Millisecond, 800 * time.Millisecond
	// replyWithin is how long a reply counts. The kernels keep their records for longer.
	replyWithin = time.Second
	readWithin  = 10 * time.Second
	// patience is the number of lost replies after which a trial ends without a result.
	patience = 2
	// silentTrials is the number of such trials in a row after which a living partner is out of reach.
	silentTrials = 3
)

// way has the steps to this node in their order.
var way = []model.ProbeStep{model.StepArrived, model.StepDecapsulated, model.StepRouted, model.StepAdmitted}

// probe is the progress of one frontend in a trial, over all attempts.
type probe struct {
	target
	client    netip.Addr
	handshake handshake

	attempts    int
	full, small int // the number of steps of the way that a packet of each size has passed
	answered    bool
	refusal     string // of the partner's kernel
	mtu         int
}

func (p *probe) isNarrow() bool { return p.Addr.Is6() && p.mtu < smallestMTU6 }

func (p *probe) passed() bool {
	return p.full == len(way) && p.answered && !p.isNarrow() && (p.Proto != model.TCP || p.handshake.holds(p.attempts))
}

// failure returns the first step that the frontend did not pass.
func (p *probe) failure(partner string) (why failure, failed bool) {
	switch reached := max(p.full, p.small); {
	case p.isNarrow():
		why = failure{roomy, partner, strconv.Itoa(p.mtu)}
	case reached == 0 && p.refusal != "":
		why = failure{sent, partner, p.refusal}
	case p.full == 0 && p.small > 0:
		why = failure{fitted, partner, strconv.Itoa(p.mtu)}
	case reached < len(way):
		why.step = way[reached]
		if why.concernsAll() {
			why.partner = partner
		}
	case !p.answered:
		why = failure{step: model.StepAnswered, partner: partner}
	case p.handshake.answer.blocked():
		why = failure{step: accepted, partner: partner}
	case p.handshake.client.blocked():
		why = failure{step: model.StepClientACK, partner: partner}
	}
	return why, why.step != ""
}

// try runs a trial, and reports whether the next one can wait.
func (t *Prober) try(ctx context.Context, w *work, f *family) (settled bool) {
	is6 := f.end.Is6()
	targets := f.choose(w.targets(is6))
	partner := f.partner(w, targets, t.config.Node)
	address := first(w.cluster.Addresses(partner), is6)
	var probes []*probe
	for _, target := range targets {
		if client := t.client(w, target.Frontend, address); client.IsValid() {
			_, failed := f.failing[target.Frontend]
			entry := slices.Contains(w.cluster.Entries(target.Addr), partner)
			probes = append(probes,
				&probe{target: target, client: client, handshake: handshake{entry: entry, failedBefore: failed}})
		}
	}
	t.measure(w, f, address)
	if partner == "" || len(probes) == 0 || !t.IsPartner() || t.config.Disabled {
		f.tried, f.closed, f.failing = true, "", nil // nothing can be tried, and nothing speaks against it
		return true
	}
	started := time.Now()
	if t.repeat(ctx, f, partner, address, probes) {
		return t.noteSilence(w, f, partner, started)
	}
	f.silent = 0
	// A frontend may have ended meanwhile, or be new to the partner.
	current := t.work.Load().targets(is6)
	probes = slices.DeleteFunc(probes, func(p *probe) bool {
		return !p.passed() && (p.attempts < attempts ||
			!slices.ContainsFunc(current, func(now target) bool { return now.Frontend == p.Frontend }))
	})
	if len(probes) > 0 && ctx.Err() == nil {
		f.record(w, partner, probes)
	}
	return f.tried
}

// measure notes the MTU of the routes to some other nodes. Their routes to here are mostly the same.
func (t *Prober) measure(w *work, f *family, partner netip.Addr) {
	for _, addr := range []netip.Addr{partner, first(w.TunnelPeers, f.end.Is6())} {
		if addr.IsValid() {
			mtu, _ := t.config.Way(addr)
			f.limit(mtu)
		}
	}
}

// repeat sends the packets of all probes until each has passed, or has had all attempts.
func (t *Prober) repeat(
	ctx context.Context, f *family, partner string, address netip.Addr, probes []*probe,
) (silent bool) {
	open, pause := slices.Clone(probes), firstPause
	for made, lost := 0, 0; ctx.Err() == nil; {
		if !t.attempt(ctx, f, partner, address, open, made == attempts-1) {
			lost++
			if lost == patience {
				return true
			}
			continue
		}
		open = slices.DeleteFunc(open, (*probe).passed)
		made++
		if len(open) == 0 || made == attempts {
			break
		}
		if made == 2 && f.closed == "" && len(f.failing) == 0 {
			t.config.Failed()
		}
		sleep(ctx, nil, pause)
		pause = min(2*pause, lastPause)
	}
	return false
}

// attempt sends the packets of each probe in both directions. It reports whether the partner has replied.
func (t *Prober) attempt(
	ctx context.Context, f *family, partner string, address netip.Addr, probes []*probe, small bool,
) bool {
	started := time.Now()
	got := t.exchange(ctx, f, partner, address, probes, small, (*probe).answers)
	if got == nil {
		return false
	}
	f.limit(got.MTU)
	var unanswered []*probe
	for i, fate := range got.Packets {
		reached, err := t.reached(got.Number + uint32(i))
		if fate.Unknown || err != nil || time.Since(started) > readWithin {
			continue
		}
		p := probes[i]
		p.attempts, p.answered, p.refusal, p.mtu = p.attempts+1, p.answered || fate.Answered, fate.Refusal, got.MTU
		if small {
			p.small = reached
		} else {
			p.full = max(p.full, reached)
		}
		p.handshake.answer.note(fate.Answered, false)
		p.handshake.client.note(fate.ACK, fate.SYN)
		if p.Proto == model.TCP && p.handshake.answer == (leg{}) {
			unanswered = append(unanswered, p)
		}
	}
	arrived, unanswered, replied := t.resend(ctx, f, partner, address, unanswered, (*probe).control)
	for _, p := range arrived {
		p.handshake.answer.control = true
	}
	if replied {
		_, _, replied = t.resend(ctx, f, partner, address, unanswered, (*probe).datagram)
	}
	return replied
}

// resend tries another packet in the place of lost SYN-ACKs, and sorts the probes by its fate.
func (t *Prober) resend(
	ctx context.Context, f *family, partner string, address netip.Addr, probes []*probe, instead packets,
) (arrived, lost []*probe, replied bool) {
	if len(probes) == 0 {
		return nil, nil, true
	}
	got := t.exchange(ctx, f, partner, address, probes, true, instead)
	if got == nil {
		return nil, nil, false
	}
	for i, fate := range got.Packets {
		if fate.Answered {
			probes[i].answered = true
			arrived = append(arrived, probes[i])
		} else {
			lost = append(lost, probes[i])
		}
	}
	return arrived, lost, true
}

// packets returns what a probe sends to the partner.
type packets func(p *probe, partner netip.Addr) []shape

// exchange sends packets for each probe, and asks the partner for its own. It returns the reply, or nil.
func (t *Prober) exchange(
	ctx context.Context, f *family, partner string, address netip.Addr, probes []*probe, small bool, own packets,
) *reply {
	asked := &request{Number: rand.Uint32(), To: f.end, MTU: cmp.Or(f.mtu, model.EthernetMTU), Small: small}
	for i, p := range probes {
		asked.Packets = append(asked.Packets, wanted{p.Addr, p.Port, p.Proto, p.client})
		if p.backend.IsValid() {
			asked.Backend = p.backend
		}
		for _, shape := range own(p, address) {
			_ = t.config.Send(shape.packet(asked.Number+uint32(i), 0)) // the partner misses it
		}
	}
	t.tell(partner, note{Request: asked})
	got := t.await(ctx, partner, asked)
	if got == nil || len(got.Packets) != len(probes) && len(got.Packets) > 0 {
		return nil
	}
	return got
}

// await returns the reply to a request, or nil.
func (t *Prober) await(ctx context.Context, partner string, asked *request) *reply {
	ctx, cancel := context.WithTimeout(ctx, replyWithin)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return nil
		case got := <-t.lane(asked.To.Is6()).replies:
			if got.from == partner && got.note.Number == asked.Number {
				return got.note
			}
		}
	}
}

// reached returns the number of steps of the way that a packet has passed.
func (t *Prober) reached(number uint32) (int, error) {
	for steps := len(way); steps > 0; steps-- {
		if passed, err := t.config.ProbePassed(way[steps-1], number); passed || err != nil {
			return steps, err
		}
	}
	return 0, nil
}

// noteSilence handles a trial without replies. A partner that is slow or dead shows nothing about tunnels.
// But if a partner lives and no reply ever comes, a firewall stands between the nodes.
func (t *Prober) noteSilence(w *work, f *family, partner string, started time.Time) (settled bool) {
	f.silent++
	if f.silent == 1 || t.toldAt.Load().After(f.silentSince) {
		f.silent, f.silentSince = 1, started
	}
	if f.silent >= silentTrials && f.closed == "" &&
		w.cluster.LivedSince(partner, time.Since(f.silentSince)-replyWithin) {
		f.tried, f.closed = true, t.silentPartner(partner)
	}
	return f.closed != ""
}
