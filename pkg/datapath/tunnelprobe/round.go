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
	// maxAttempts is how many times the probe packet for a frontend is sent before its tunnel counts as broken. The
	// last attempt uses a small packet, to distinguish an MTU problem from a blocked tunnel. The pause between attempts
	// doubles from firstPause to lastPause.
	maxAttempts           = 6
	firstPause, lastPause = 100 * time.Millisecond, 800 * time.Millisecond
	// replyTimeout is how long a node waits for a reply from the partner, which is the node that it has asked to send
	// probe packets. If it is too short, a slow partner looks unreachable. If it is too long, a dead partner delays the
	// result.
	replyTimeout = time.Second
	// attemptTimeout is the longest time that one attempt of a tunnel probe may take. The result of a slower attempt,
	// for example after a stall of this process, is ignored. The timeout must be shorter than the time for which
	// nftables remembers that a probe packet arrived, or such a packet would look lost.
	attemptTimeout = 10 * time.Second
	// maxLostReplies is how many requests to the partner node may go unanswered before a round of tunnel probes ends
	// without a result.
	maxLostReplies = 2
	// maxSilentRounds is the number of consecutive rounds without a reply after which a live partner is reported as
	// unreachable.
	maxSilentRounds = 3
)

// probeSteps lists, in order, the points on this node at which nftables records a tunnel probe.
var probeSteps = []model.ProbeStep{model.StepArrived, model.StepDecapsulated, model.StepRouted, model.StepAdmitted}

// probe is the progress of one frontend in a round, over all attempts.
type probe struct {
	target
	client    netip.Addr
	handshake handshake

	attempts                  int
	stepsFullSize, stepsSmall int // how many probeSteps a packet of each size has passed
	answered                  bool
	sendError                 string // the error with which the partner failed to send
	mtu                       int
}

// mtuTooSmall reports whether the MTU of the partner's route is too small for tunneled IPv6.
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

// runRound probes the tunnel for some frontends with one partner node. It returns false if the next round should start
// soon, because there is no result yet or the partner did not reply.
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
	// Ignore the failure of a frontend that was removed while it was being probed. Also ignore it if some attempts were
	// skipped, because the node that should send the probe packets does not know the frontend yet.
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

// measureMTU estimates the MTU of other nodes' routes to this node. It records the MTU of this node's own routes to the
// partner node and to one other node, because both directions usually have the same MTU.
func (pr *Prober) measureMTU(w *probeInput, f *familyState, partner netip.Addr) {
	for _, addr := range []netip.Addr{partner, firstOfFamily(w.TunnelPeers, f.endpoint.Is6())} {
		if addr.IsValid() {
			mtu, _ := pr.config.Route(addr)
			f.recordMTU(mtu)
		}
	}
}

// sendUntilPassed repeats the attempts until each probe has passed, or maxAttempts is reached. It returns true if it
// gave up because the partner did not reply.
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

// attempt tries each probe once: this node sends its packets to the partner node, and the partner sends encapsulated
// packets to this node. attempt records which of them arrived, and reports whether the partner has replied.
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

// sendSubstitute is called for the probes whose SYN-ACK did not reach the partner node. To find out what is being
// filtered, it sends another kind of packet for each, which the function instead builds. It returns the probes whose
// packet arrived, those whose packet was lost, and whether the partner has replied.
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

// exchange calls the function own to build this node's packets for each probe, and sends them to the partner node. It
// then asks the partner to send its encapsulated packets to this node. It returns the partner's reply, or nil.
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
			// The error is ignored, because the partner then reports that the packet did not arrive.
			_ = pr.config.Send(spec.packet(req.Number+uint32(i), 0))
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

// handleSilentPartner handles a round in which the partner did not reply. A slow or dead partner says nothing about the
// tunnels. But if the partner is alive and no reply arrives for several rounds, a firewall probably blocks the
// speakers' UDP port, and that is reported as a failure.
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
