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

// frontendProbe is the progress of one frontend in a round, over all attempts.
type frontendProbe struct {
	probeTarget
	clientIP  netip.Addr
	handshake handshakeResult

	attempts                              int
	fullSizeStepsPassed, smallStepsPassed int // how many probeSteps a packet of each size has passed
	replyArrived                          bool
	sendError                             string // the error with which the partner failed to send
	mtu                                   int
	isOutdated                            bool // the frontend was removed, or its source ranges have changed, during the round
}

// mtuTooSmall reports whether the MTU of the partner's route is too small for tunneled IPv6.
func (p *frontendProbe) mtuTooSmall() bool { return p.Addr.Is6() && p.mtu < minMTU6 }

func (p *frontendProbe) tunnelWorks() bool {
	return p.fullSizeStepsPassed == len(probeSteps) && p.replyArrived && !p.mtuTooSmall()
}

func (p *frontendProbe) passed() bool {
	return p.tunnelWorks() && (p.Proto != model.TCP || p.handshake.isWorking(p.attempts))
}

// isInconclusive reports whether a probe has failed without showing that the tunnel is broken. Attempts are skipped while the
// partner does not know the frontend.
func (p *frontendProbe) isInconclusive() bool {
	if p.passed() {
		return false
	}
	why, _ := p.firstFailure("")
	tooFewLostACKs := why.step == model.StepClientACK && p.handshake.lostACKs < minLostACKs
	return p.isOutdated || p.attempts < maxAttempts || tooFewLostACKs
}

// firstFailure returns the first step that the frontend did not pass.
func (p *frontendProbe) firstFailure(partner string) (why probeFailure, failed bool) {
	reached := max(p.fullSizeStepsPassed, p.smallStepsPassed)
	switch {
	case p.mtuTooSmall():
		why = probeFailure{stepIPv6MTU, partner, strconv.Itoa(p.mtu)}
	case reached == 0 && p.sendError != "":
		why = probeFailure{stepSent, partner, p.sendError}
	case p.fullSizeStepsPassed == 0 && p.smallStepsPassed > 0:
		why = probeFailure{stepFullSize, partner, strconv.Itoa(p.mtu)}
	case reached < len(probeSteps):
		why.step = probeSteps[reached]
		if why.concernsAllFrontends() {
			why.partnerNode = partner
		}
	case !p.replyArrived:
		why = probeFailure{step: model.StepAnswered, partnerNode: partner}
	case p.handshake.synAck.isBlocked():
		why = probeFailure{step: stepSYNACK, partnerNode: partner}
	case p.handshake.clientAck.isBlocked():
		why = probeFailure{step: model.StepClientACK, partnerNode: partner}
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

	probes := pr.newProbes(w, f, targets, partner, address)
	pr.measureMTU(w, f, address)
	hasWork := partner != "" && len(probes) > 0
	if !hasWork || !pr.IsPartner() || pr.config.Disabled {
		// Nothing can be probed, so the tunnels count as working.
		f.hasResult = true
		f.familyFailure = model.TunnelFailure{}
		f.frontendFailures = nil
		return true
	}

	started := time.Now()
	if pr.sendUntilPassed(ctx, f, partner, address, probes) {
		return pr.handleSilentPartner(w, f, partner, started)
	}

	f.unansweredRounds = 0
	probes = slices.DeleteFunc(probes, (*frontendProbe).isInconclusive)
	if len(probes) > 0 && ctx.Err() == nil {
		f.recordRound(w, partner, probes, pr.config.CalicoUsesIPIP)
	}
	pr.findRepairs(ctx, w, f, partner, address)
	pr.probeJumboFrames(ctx, w, f, partner, probes)
	return f.hasResult
}

func (pr *Prober) newProbes(w *probeInput, f *familyState, targets []probeTarget, partner string, address netip.Addr) (probes []*frontendProbe) {
	for _, target := range targets {
		if client := pr.chooseClientIP(w, target.Frontend, address); client.IsValid() {
			_, failed := f.frontendFailures[target.Frontend]
			entry := slices.Contains(w.cluster.Entries(target.Addr), partner)
			probes = append(probes,
				&frontendProbe{probeTarget: target, clientIP: client, handshake: handshakeResult{partnerIsEntry: entry, failedBefore: failed}})
		}
	}
	return probes
}

// findRepairs probes the failed frontends ahead of their turn, because their clients are masqueraded until a probe passes. A miss
// changes nothing, and is not repeated, so that lasting failures hardly delay the rounds that find new ones.
func (pr *Prober) findRepairs(ctx context.Context, w *probeInput, f *familyState, partner string, address netip.Addr) {
	if len(f.frontendFailures) == 0 || f.familyFailure.Why != "" {
		return
	}
	failed := slices.DeleteFunc(w.targets(f.endpoint.Is6()), func(t probeTarget) bool {
		why, hasFailed := f.frontendFailures[t.Frontend]
		// If the cause may be on another node, a success with this partner proves nothing.
		return !hasFailed || cmp.Or(why.partnerNode, partner) != partner
	})

	for pending := range slices.Chunk(pr.newProbes(w, f, failed, partner, address), frontendsPerRound) {
		for attempt := 0; attempt < maxAttempts && len(pending) > 0; attempt++ {
			if !pr.attemptProbes(ctx, f, partner, address, pending, false) {
				return
			}
			for _, p := range pending {
				if p.passed() {
					delete(f.frontendFailures, p.Frontend)
				}
			}
			// Only the handshake may need several attempts.
			pending = slices.DeleteFunc(pending, func(p *frontendProbe) bool { return p.passed() || !p.tunnelWorks() })
		}
	}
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
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*frontendProbe,
) (silent bool) {
	pending := slices.Clone(probes)
	pause := firstPause
	for made, lost := 0, 0; ctx.Err() == nil; {
		if !pr.attemptProbes(ctx, f, partner, address, pending, made == maxAttempts-1) {
			lost++
			if lost == maxLostReplies {
				return true
			}
			continue
		}

		pending = slices.DeleteFunc(pending, (*frontendProbe).passed)
		pending = pr.withoutOutdated(pending, address)
		made++
		if len(pending) == 0 || made == maxAttempts {
			break
		}

		if made == 2 && f.familyFailure.Why == "" && len(f.frontendFailures) == 0 {
			pr.config.Failed()
		}
		model.Sleep(ctx, pause)
		pause = min(2*pause, lastPause)
	}
	return false
}

// withoutOutdated marks and removes the probes that no longer fit their frontend. The end of a round would be too late for
// that, because a change that has failed all attempts may be undone by then.
func (pr *Prober) withoutOutdated(probes []*frontendProbe, partner netip.Addr) []*frontendProbe {
	if len(probes) == 0 {
		return nil
	}
	latest := pr.input.Load()
	current := latest.targets(partner.Is6())
	return slices.DeleteFunc(probes, func(p *frontendProbe) bool {
		exists := slices.ContainsFunc(current, func(now probeTarget) bool { return now.Frontend == p.Frontend })
		p.isOutdated = !exists || pr.chooseClientIP(latest, p.Frontend, partner) != p.clientIP
		return p.isOutdated
	})
}

// attemptProbes tries each probe once: this node sends its packets to the partner node, and the partner sends encapsulated
// packets to this node. attemptProbes records which of them arrived, and reports whether the partner has replied.
func (pr *Prober) attemptProbes(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*frontendProbe, small bool,
) bool {
	started := time.Now()
	got := pr.exchangePackets(ctx, f, partner, address, probes, small, (*frontendProbe).replyPackets)
	if got == nil {
		return false
	}
	f.recordMTU(got.MTU)

	var unanswered []*frontendProbe
	for i, result := range got.Packets {
		reached, err := pr.stepsPassed(got.ProbeID + uint32(i))
		if result.UnknownVIP || err != nil || time.Since(started) > attemptTimeout {
			continue
		}

		p := probes[i]
		p.attempts++
		p.replyArrived = p.replyArrived || result.ReplyArrived
		p.sendError = result.SendError
		p.mtu = min(got.MTU, model.EthernetMTU)
		if small {
			p.smallStepsPassed = reached
		} else {
			p.fullSizeStepsPassed = max(p.fullSizeStepsPassed, reached)
		}

		p.handshake.synAck.record(result.ReplyArrived, false)
		p.handshake.clientAck.record(result.ACKPassed, result.SYNPassed)
		if result.SYNPassed && !result.ACKPassed {
			p.handshake.lostACKs++
		}
		if p.Proto == model.TCP && p.handshake.synAck == (packetOutcome{}) {
			unanswered = append(unanswered, p)
		}
	}

	arrived, unanswered, replied := pr.sendControlPackets(ctx, f, partner, address, unanswered, (*frontendProbe).controlSYN)
	for _, p := range arrived {
		p.handshake.synAck.controlArrived = true
	}
	if replied {
		_, _, replied = pr.sendControlPackets(ctx, f, partner, address, unanswered, (*frontendProbe).controlDatagram)
	}
	return replied
}

// sendControlPackets is called for the probes whose SYN-ACK did not reach the partner node. To find out what is being
// filtered, it sends another kind of packet for each, which the function instead builds. It returns the probes whose
// packet arrived, those whose packet was lost, and whether the partner has replied.
func (pr *Prober) sendControlPackets(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*frontendProbe, instead packetsFunc,
) (arrived, lost []*frontendProbe, replied bool) {
	if len(probes) == 0 {
		return nil, nil, true
	}

	got := pr.exchangePackets(ctx, f, partner, address, probes, true, instead)
	if got == nil {
		return nil, nil, false
	}

	for i, result := range got.Packets {
		if result.ReplyArrived {
			probes[i].replyArrived = true
			arrived = append(arrived, probes[i])
		} else {
			lost = append(lost, probes[i])
		}
	}
	return arrived, lost, true
}

// packetsFunc returns the packets that a probe sends to the partner.
type packetsFunc func(p *frontendProbe, partner netip.Addr) []packetSpec

// exchangePackets calls the function own to build this node's packets for each probe, and sends them to the partner node. It
// then asks the partner to send its encapsulated packets to this node. It returns the partner's reply, or nil.
func (pr *Prober) exchangePackets(
	ctx context.Context, f *familyState, partner string, address netip.Addr, probes []*frontendProbe, small bool, own packetsFunc,
) *probeReply {
	req := newRequest(f, min(cmp.Or(f.mtu, model.EthernetMTU), model.EthernetMTU), probes)
	req.SmallPackets = small
	for i, p := range probes {
		for _, spec := range own(p, address) {
			// The error is ignored, because the partner then reports that the packet did not arrive.
			_ = pr.config.Send(spec.marshal(req.ProbeID+uint32(i), 0))
		}
	}
	return pr.ask(ctx, partner, req)
}

func newRequest(f *familyState, mtu int, probes []*frontendProbe) *probeRequest {
	req := &probeRequest{ProbeID: rand.Uint32(), TunnelEndpoint: f.endpoint, MTU: mtu}
	for _, p := range probes {
		req.Packets = append(req.Packets, requestedPacket{p.Addr, p.Port, p.Proto, p.clientIP})
		if p.localBackend.IsValid() {
			req.Backend = p.localBackend
		}
	}
	return req
}

// ask sends a request to a partner, and returns its reply or nil.
func (pr *Prober) ask(ctx context.Context, partner string, req *probeRequest) *probeReply {
	pr.sendMessage(partner, probeMessage{Request: req})
	got := pr.awaitReply(ctx, partner, req)
	if got == nil {
		return nil
	}
	if len(got.Packets) > 0 && len(got.Packets) != len(req.Packets) {
		return nil
	}
	return got
}

// awaitReply returns the reply to a request, or nil.
func (pr *Prober) awaitReply(ctx context.Context, partner string, req *probeRequest) *probeReply {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return nil
		case got := <-pr.channelsFor(req.TunnelEndpoint.Is6()).replies:
			if got.fromNode == partner && got.body.ProbeID == req.ProbeID {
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
	f.unansweredRounds++
	if f.unansweredRounds == 1 || pr.lastReplyAt.Load().After(f.unansweredSince) {
		f.unansweredRounds = 1
		f.unansweredSince = started
	}
	if f.unansweredRounds >= maxSilentRounds && f.familyFailure.Why == "" &&
		w.cluster.LivedSince(partner, time.Since(f.unansweredSince)-replyTimeout) {
		f.hasResult = true
		f.familyFailure = pr.silentPartnerFailure(partner, f.endpoint.Is6())
	}
	return f.familyFailure.Why != ""
}
