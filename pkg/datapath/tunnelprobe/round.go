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
	// maxAttempts is how often the packet for a frontend is sent before the frontend fails. The last one is
	// small. The pause between attempts doubles from firstPause to lastPause.
	maxAttempts           = 6
	firstPause, lastPause = 100 * time.Millisecond, 800 * time.Millisecond
	// replyTimeout is how long a node waits for the partner's reply.
	replyTimeout = time.Second
	// attemptTimeout is how long after its start an attempt counts. The kernel keeps its records for longer.
	attemptTimeout = 10 * time.Second
	// maxLostReplies is the number of lost replies after which a round ends without a result.
	maxLostReplies = 2
	// maxSilentRounds is the number of such rounds in a row after which a living partner is out of reach.
	maxSilentRounds = 3
)

// probeSteps has the steps that a probe passes on this node, in their order.
var probeSteps = []model.ProbeStep{model.StepArrived, model.StepDecapsulated, model.StepRouted, model.StepAdmitted}

// probe is the progress of one frontend in a round, over all attempts.
type probe struct {
	target
	client    netip.Addr
	handshake handshake

	attempts                  int
	stepsFullSize, stepsSmall int // the number of probeSteps that a packet of each size has passed
	answered                  bool
	sendError                 string // of the partner's kernel
	mtu                       int
}

// mtuTooSmall reports whether the partner's route has no room for IPv6 in a tunnel.
func (p *probe) mtuTooSmall() bool { return p.Addr.Is6() && p.mtu < minMTU6 }

func (p *probe) passed() bool {
	return p.stepsFullSize == len(probeSteps) && p.answered && !p.mtuTooSmall() && (p.Proto != model.TCP || p.handshake.works(p.attempts))
}

// failure returns the first step that the frontend did not pass.
func (p *probe) failure(partner string) (why failure, failed bool) {
	reached := max(p.stepsFullSize, p.stepsSmall)
	switch {
	case p.mtuTooSmall():
		why = failure{stepIPv6MTU, partner, strconv.Itoa(p.mtu)}
	case reached == 0 && p.sendError != "":
		why = failure{stepSent, partner, p.sendError}
	case p.stepsFullSize == 0 && p.stepsSmall > 0:
		why = failure{stepFullSize, partner, strconv.Itoa(p.mtu)}
	case reached < len(probeSteps):
		why.step = probeSteps[reached]
		if why.concernsAllFrontends() {
			why.partner = partner
		}
	case !p.answered:
		why = failure{step: model.StepAnswered, partner: partner}
	case p.handshake.answer.blocked():
		why = failure{step: stepSYNACK, partner: partner}
	case p.handshake.client.blocked():
		why = failure{step: model.StepClientACK, partner: partner}
	}
	return why, why.step != ""
}

// runRound probes some frontends with one partner, and reports whether the next one can wait.
func (pr *Prober) runRound(ctx context.Context, w *probeInput, f *familyState) (settled bool) {
	is6 := f.endpoint.Is6()
	targets := f.chooseTargets(w.targets(is6))
	partner := f.choosePartner(w, targets, pr.config.Node)
	address := firstOfFamily(w.cluster.Addresses(partner), is6)
	var probes []*probe
	for _, target := range targets {
		if client := pr.chooseClient(w, target.Frontend, address); client.IsValid() {
			_, failed := f.failing[target.Frontend]
			entry := slices.Contains(w.cluster.Entries(target.Addr), partner)
			probes = append(probes,
				&probe{target: target, client: client, handshake: handshake{entry: entry, failedBefore: failed}})
		}
	}
	pr.measureMTU(w, f, address)
	if partner == "" || len(probes) == 0 || !pr.IsPartner() || pr.config.Disabled {
		// Nothing can be probed, so the tunnels count as working.
		f.probed = true
		f.familyFailure = model.TunnelFailure{}
		f.failing = nil
		return true
	}
	started := time.Now()
	if pr.sendUntilPassed(ctx, f, partner, address, probes) {
		return pr.handleSilentPartner(w, f, partner, started)
	}
	f.silentRounds = 0
	// A frontend may have ended meanwhile, or be new to the partner.
	current := pr.input.Load().targets(is6)
	probes = slices.DeleteFunc(probes, func(p *probe) bool {
		return !p.passed() && (p.attempts < maxAttempts ||
			!slices.ContainsFunc(current, func(now target) bool { return now.Frontend == p.Frontend }))
	})
	if len(probes) > 0 && ctx.Err() == nil {
		f.recordRound(w, partner, probes)
	}
	return f.probed
}

// measureMTU records the MTU of the routes to some other nodes. Their routes to here are mostly the same.
func (pr *Prober) measureMTU(w *probeInput, f *familyState, partner netip.Addr) {
	for _, addr := range []netip.Addr{partner, firstOfFamily(w.TunnelPeers, f.endpoint.Is6())} {
		if addr.IsValid() {
			mtu, _ := pr.config.Route(addr)
			f.recordMTU(mtu)
		}
	}
}

// sendUntilPassed sends the packets of all probes until each has passed, or has had all attempts.
func (pr *Prober) sendUntilPassed(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*probe,
) (silent bool) {
	pending := slices.Clone(probes)
	pause := firstPause
	for made, lost := 0, 0; ctx.Err() == nil; {
		if !pr.attempt(ctx, f, partner, address, pending, made == maxAttempts-1) {
			lost++
			if lost == maxLostReplies {
				return true
			}
			continue
		}
		pending = slices.DeleteFunc(pending, (*probe).passed)
		made++
		if len(pending) == 0 || made == maxAttempts {
			break
		}
		if made == 2 && f.familyFailure.Why == "" && len(f.failing) == 0 {
			pr.config.Failed()
		}
		sleep(ctx, nil, pause)
		pause = min(2*pause, lastPause)
	}
	return false
}

// attempt sends the packets of each probe in both directions. It reports whether the partner has replied.
func (pr *Prober) attempt(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*probe, small bool,
) bool {
	started := time.Now()
	got := pr.exchange(ctx, f, partner, address, probes, small, (*probe).answers)
	if got == nil {
		return false
	}
	f.recordMTU(got.MTU)
	var unanswered []*probe
	for i, result := range got.Packets {
		reached, err := pr.stepsPassed(got.Number + uint32(i))
		if result.Unknown || err != nil || time.Since(started) > attemptTimeout {
			continue
		}
		p := probes[i]
		p.attempts++
		p.answered = p.answered || result.Answered
		p.sendError = result.SendError
		p.mtu = got.MTU
		if small {
			p.stepsSmall = reached
		} else {
			p.stepsFullSize = max(p.stepsFullSize, reached)
		}
		p.handshake.answer.record(result.Answered, false)
		p.handshake.client.record(result.ACK, result.SYN)
		if p.Proto == model.TCP && p.handshake.answer == (leg{}) {
			unanswered = append(unanswered, p)
		}
	}
	arrived, unanswered, replied := pr.sendSubstitute(ctx, f, partner, address, unanswered, (*probe).control)
	for _, p := range arrived {
		p.handshake.answer.control = true
	}
	if replied {
		_, _, replied = pr.sendSubstitute(ctx, f, partner, address, unanswered, (*probe).datagram)
	}
	return replied
}

// sendSubstitute tries another packet in the place of lost SYN-ACKs, and sorts the probes by whether it arrived.
func (pr *Prober) sendSubstitute(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*probe, instead packetsFunc,
) (arrived, lost []*probe, replied bool) {
	if len(probes) == 0 {
		return nil, nil, true
	}
	got := pr.exchange(ctx, f, partner, address, probes, true, instead)
	if got == nil {
		return nil, nil, false
	}
	for i, result := range got.Packets {
		if result.Answered {
			probes[i].answered = true
			arrived = append(arrived, probes[i])
		} else {
			lost = append(lost, probes[i])
		}
	}
	return arrived, lost, true
}

// packetsFunc returns the packets that a probe sends to the partner.
type packetsFunc func(p *probe, partner netip.Addr) []packetSpec

// exchange sends packets for each probe, and asks the partner for its own. It returns the reply, or nil.
func (pr *Prober) exchange(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*probe, small bool, own packetsFunc,
) *reply {
	req := &request{Number: rand.Uint32(), To: f.endpoint, MTU: cmp.Or(f.mtu, model.EthernetMTU), Small: small}
	for i, p := range probes {
		req.Packets = append(req.Packets, requestedPacket{p.Addr, p.Port, p.Proto, p.client})
		if p.backend.IsValid() {
			req.Backend = p.backend
		}
		for _, spec := range own(p, address) {
			_ = pr.config.Send(spec.packet(req.Number+uint32(i), 0)) // the partner misses it
		}
	}
	pr.sendMessage(partner, message{Request: req})
	got := pr.awaitReply(ctx, partner, req)
	if got == nil || len(got.Packets) != len(probes) && len(got.Packets) > 0 {
		return nil
	}
	return got
}

// awaitReply returns the reply to a request, or nil.
func (pr *Prober) awaitReply(ctx context.Context, partner string, req *request) *reply {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return nil
		case got := <-pr.lane(req.To.Is6()).replies:
			if got.from == partner && got.body.Number == req.Number {
				return got.body
			}
		}
	}
}

// stepsPassed returns the number of probeSteps that a packet has passed.
func (pr *Prober) stepsPassed(number uint32) (int, error) {
	for steps := len(probeSteps); steps > 0; steps-- {
		if passed, err := pr.config.ProbePassed(probeSteps[steps-1], number); passed || err != nil {
			return steps, err
		}
	}
	return 0, nil
}

// handleSilentPartner handles a round without replies. A partner that is slow or dead shows nothing about tunnels.
// But if a partner lives and no reply ever comes, a firewall stands between the nodes.
func (pr *Prober) handleSilentPartner(w *probeInput, f *familyState, partner string, started time.Time) (settled bool) {
	f.silentRounds++
	if f.silentRounds == 1 || pr.lastReplyAt.Load().After(f.silentSince) {
		f.silentRounds = 1
		f.silentSince = started
	}
	if f.silentRounds >= maxSilentRounds && f.familyFailure.Why == "" &&
		w.cluster.LivedSince(partner, time.Since(f.silentSince)-replyTimeout) {
		f.probed = true
		f.familyFailure = pr.silentPartnerFailure(partner, f.endpoint.Is6())
	}
	return f.familyFailure.Why != ""
}
