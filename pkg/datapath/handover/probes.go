package handover

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// A client whose packets are lost between the holders would hang. So the new holder sends a probe for each client: an ACK
// from the client's address and an unused port, through the IPVS service of the old holder. The kernel there resets the
// unknown connection, by the path of replies, and the new holder drops that reset after its firewalls. A probe therefore
// meets the same source filters as the client's packets. A VIP without clients needs no probes.

const (
	// ProbeBits is the size of the number of a probe.
	ProbeBits = 20
	// maxMisses is how many probes in a row, one in each tick, may get no answer. Counting probes instead of time keeps a
	// busy node from resetting connections. If the value is too high, clients wait long for their reset.
	maxMisses = 8
	// suspectAfter is after how many misses of a proven client all other clients of the VIP are probed again.
	suspectAfter = 2
	// recheckEvery is how often one proven client of each VIP is probed again, to notice that the old holder has gone.
	// With many VIPs, recheckPerVIP limits the rate.
	recheckEvery, recheckPerVIP = 500 * time.Millisecond, 2 * time.Millisecond
	// probesPerTick limits the rate of attempts to that of tickles.
	probesPerTick = 5000
	// maxRefused and maxClients limit the state of one handover, because anybody can send packets from new addresses.
	// A handover with more clients ends.
	maxRefused, maxClients = 1024, 200_000
)

// prober is the state of the probes that belongs to no single handover. Only Run uses it after Load.
type prober struct {
	lastNumber  uint32
	failedReads int
	// lastOrphans are the connections that have been tickled since the kernel listed them as orphans.
	lastOrphans map[model.Connection]bool
	// lossMeters has the old holders whose paths are being measured.
	lossMeters map[netip.Addr]*lossMeter
}

// clients has the results of the probes of one handover. Each client is in pending or proven, unless it was refused.
type clients struct {
	checks          map[model.PassedClient]*check
	pending, proven []*check
	recheckAt       time.Time
	// failed has the refused clients that the kernel does not reset yet.
	failed []model.PassedClient
}

// check is the state of one client.
type check struct {
	client    model.PassedClient
	number    uint32
	sent      int // the probes with this number
	wasProven bool
}

type probe struct {
	client model.PassedClient
	to     netip.Addr
	number uint32
	lane   int
}

// isBroken reports whether the path works for no client. One refused client does not show that at first, because the old
// holder's own pods are always refused, and the other clients may be idle.
func (p *passing) isBroken(age time.Duration) bool {
	allRefused := len(p.Refused) > 0 && len(p.pending)+len(p.proven) == 0
	hasTooMany := len(p.Refused)+len(p.failed) > maxRefused || len(p.checks) > maxClients
	return hasTooMany || (allRefused && age >= reportWithin)
}

// probe reads the answers to the last probes, and sends the next ones.
func (t *Tracker) probe(ctx context.Context) {
	kernel := t.config.Kernel
	unproven, errClients := kernel.UnprovenClients()
	answers, errAnswers := kernel.AnsweredProbes()
	earlier, errEarlier := t.listEarlierClients()
	err := errors.Join(errClients, errAnswers, errEarlier, t.promptOrphans())
	unproven = append(unproven, earlier...)
	if err == nil {
		t.failedReads = 0
	} else if t.failedReads++; t.failedReads == maxMisses {
		klog.FromContext(ctx).Error(err, "Cannot check the paths to the previous holders of VIPs, so their connections are reset")
	}

	for _, p := range t.nextProbes(unproven, model.SetOf(answers), time.Now()) {
		if err := kernel.Probe(p.client, model.Predecessor{Addr: p.to}, p.number, p.lane); err != nil {
			// The probe counts as lost.
			klog.FromContext(ctx).V(2).Info("Cannot probe the path to the previous holder of a VIP", "vip", p.client.To.Addr(), "err", err)
		}
	}
}

// listEarlierClients returns the clients of all passed connections if some are from before a handover's start or the speaker's.
func (t *Tracker) listEarlierClients() ([]model.PassedClient, error) {
	t.mu.Lock()
	isDue := t.mustListClients
	t.mustListClients = false
	t.mu.Unlock()
	if !isDue {
		return nil, nil
	}
	connections, err := t.config.Kernel.Passed()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mustListClients = t.mustListClients || err != nil
	return model.Map(connections, clientOf), err
}

// promptOrphans tickles the clients whose replies this node drops, because conntrack has lost their connections. The
// client's answer makes the connection known again.
func (t *Tracker) promptOrphans() error {
	orphans, err := t.config.Kernel.Orphans()
	var found []model.Connection
	for _, c := range orphans {
		if !t.lastOrphans[c] {
			found = append(found, c)
		}
	}
	if len(found) > 0 {
		t.config.Prompt("the previous holder of a VIP has replies for connections that this node does not know", found)
	}
	t.lastOrphans = model.SetOf(orphans)
	return err
}

func (t *Tracker) nextProbes(unproven []model.PassedClient, answered map[uint32]bool, now time.Time) (probes []probe) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, client := range unproven {
		if p := t.lastPassing(client.To.Addr()); p != nil {
			p.add(client)
		}
	}

	recheck := now.Add(max(recheckEvery, time.Duration(len(t.passing))*recheckPerVIP))
	isHeard := model.Memoize(func(node string) bool { return t.config.HeardWithin(node, silentAgainAfter) })
	lossy, budget := t.judgeLosses(answered), probesPerTick
	for _, all := range t.passing {
		for _, p := range all {
			if p.phase != serving || p.mayBeUnaware(now, isHeard) {
				continue
			}
			if hasLostPath := p.judge(answered, p.absence.IsSilent()); hasLostPath || t.failedReads >= maxMisses {
				p.enter(listing, NoAnswer, now)
			}
			// After a planned move, the loss is more likely a passing congestion than a fault of the old holder.
			if lossy[p.To] && p.origin != afterTransfer {
				p.enter(listing, Lossy, now)
			}

			if len(p.pending) == 0 && len(p.proven) > 0 && !now.Before(p.recheckAt) {
				p.pending, p.proven, p.recheckAt = []*check{p.proven[0]}, p.proven[1:], recheck
			}
			due := p.pending[:min(len(p.pending), budget)]
			probes, budget = t.appendProbes(probes, p.To, due), budget-len(due)
		}
	}
	return append(t.nextBursts(), probes...) // first, so that they do not meet a full queue
}

// appendProbes adds the next attempt of each check of the path to an old holder.
func (t *Tracker) appendProbes(probes []probe, to netip.Addr, due []*check) []probe {
	for _, c := range due {
		if c.sent == 0 {
			c.number = t.nextNumber()
		} else if c.wasProven {
			t.suspectLoss(to, c.client)
		}
		c.sent++

		// In days of checks, a slight loss would hit all attempts of one that a short outage leaves. So the second and the
		// last attempt are bursts, and only an outage that covers both can fail a client.
		lanes := 1
		if c.wasProven && (c.sent == 2 || c.sent == maxMisses) {
			lanes = burstSize
		}
		for lane := range lanes {
			probes = append(probes, probe{c.client, to, c.number, lane})
		}
	}
	return probes
}

func (t *Tracker) nextNumber() uint32 {
	t.lastNumber = (t.lastNumber + 1) % (1 << ProbeBits)
	return t.lastNumber
}

func (s *clients) add(client model.PassedClient) {
	if s.checks == nil {
		s.checks = map[model.PassedClient]*check{}
	}
	if s.checks[client] == nil {
		s.checks[client] = &check{client: client}
		s.pending = append(s.pending, s.checks[client])
	}
}

// judge sorts the pending clients by the answers to their probes. It reports whether the path has worked, and now works for no
// client. hasWaited is true if the probes began only when a failed holder returned.
func (s *clients) judge(answered map[uint32]bool, hasWaited bool) (hasLostPath bool) {
	var pending []*check
	isSuspect, hasLostClient := false, false
	for _, c := range s.pending {
		switch {
		case c.sent > 0 && answered[c.number]:
			c.sent, c.wasProven = 0, true
			s.proven = append(s.proven, c)
		case c.sent >= maxMisses, hasWaited && !c.wasProven && c.sent >= maxMissesAfterWait:
			s.failed = append(s.failed, c.client)
			hasLostClient = hasLostClient || c.wasProven
		default:
			isSuspect = isSuspect || (c.wasProven && c.sent == suspectAfter)
			pending = append(pending, c)
		}
	}

	hasLostPath = hasLostClient && len(s.proven) == 0
	s.pending = pending
	if isSuspect {
		s.pending, s.proven = append(s.pending, s.proven...), nil
	}
	return hasLostPath
}
