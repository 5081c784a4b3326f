package leaseless

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// This file draws conclusions from ARP and NDP packets about VIPs.

// lanProbe holds the results of the host's ARP or NDP probes about a VIP.
type lanProbe struct {
	running  bool             // a probe is under way
	ping     bool             // the last probe is a ping
	nextAt   election.Instant // the earliest time of the next probe
	freeAt   election.Instant // when a probe got no answer; 0: never
	usedAt   election.Instant // since when the same host answers; 0: no host answers
	usedBy   string           // the MAC address of this host; empty: the probe failed
	pingedAt election.Instant // when a ping was last answered; 0: never
	logged   bool             // the log names the host that answers
	deferred bool             // the host has let another machine that asked for the VIP go first
}

// recordClaim records what a probe for a VIP has heard. A claim without a MAC address is silence.
//
// A question is no claim, because switches that track devices ask, too. But two hosts that do not hear each other must
// not take a VIP together, so they ask once more, one after the other.
func (s *state) recordClaim(now election.Instant, name string, claim model.AddressClaim) {
	v := s.vips[name]
	if v == nil {
		return
	}
	if claim.Unconfirmed { // a switch may remember a stopped keepalived, so the VIP must not wait as for a conflict
		v.probe = lanProbe{nextAt: now}
		return
	}
	if claim.Probing && !v.probe.deferred && s.mayBeUnheardHost(now, claim.MAC) {
		turn := time.Duration(position(v.order, s.own)) * 2 * rankDelay
		v.probe = lanProbe{deferred: true, nextAt: now.Add(turn)}
		return
	}
	isUsed := claim.MAC != "" && !claim.Probing && s.believes(claim.MAC)
	s.recordProbeResult(now, name, isUsed, claim.MAC)
}

// mayBeUnheardHost reports whether a MAC address may belong to a host whose messages do not arrive.
func (s *state) mayBeUnheardHost(now election.Instant, mac string) bool {
	if _, p := s.hostOf(mac); p != nil {
		return !s.alive(now, p)
	}
	known := slices.Clone(s.own)
	for _, p := range s.peers {
		known = append(known, p.heartbeat.Addresses...)
	}
	return mac != "" && slices.ContainsFunc(s.listed, func(addr netip.Addr) bool { return !slices.Contains(known, addr) })
}

// believes reports whether the answers from a MAC address count. A router with proxy ARP answers for every address.
func (s *state) believes(mac string) bool {
	_, p := s.hostOf(mac)
	return p != nil || !s.settings.NoConflictDetection
}

// recordProbeResult records the result of a probe. used says that a neighbour answers for the VIP. mac is the
// neighbour's MAC address, if known.
func (s *state) recordProbeResult(now election.Instant, name string, used bool, mac string) {
	v := s.vips[name]
	if v == nil {
		return
	}
	probe := &v.probe
	probe.running = false
	switch {
	case !used:
		s.hurryProbes(now, probe.usedBy)
		*probe = lanProbe{ping: probe.ping, freeAt: now}
		return
	case probe.ping:
		probe.pingedAt = now
	case probe.usedAt == 0 || probe.usedBy != mac:
		probe.usedAt = now
		probe.usedBy = mac
		probe.logged = false
	case !probe.logged && now >= probe.usedAt.Add(logConflictAfter):
		probe.logged = true
		s.logger.Info("Not taking VIP", "vip", addressOf(name), "reason", s.reason(now, name))
	}
	stagger := time.Duration(position(v.order, s.own)) * probeStagger
	v.freeAt = now
	turn := min(s.reprobeAt.Add(reprobeSpacing), now.Add(reprobeWithin))
	probe.nextAt = max(turn, now.Add(reprobeAfter+stagger))
	s.reprobeAt = probe.nextAt
}

// hurryProbes ends the wait for all VIPs of a machine that has stopped answering for one.
func (s *state) hurryProbes(now election.Instant, mac string) {
	if mac == "" || s.reprobeAt <= now {
		return
	}
	s.reprobeAt = 0
	for _, v := range s.vips {
		if v.probe.usedBy == mac {
			v.probe.nextAt = now
		}
	}
}

// heardAnnouncement handles a neighbour's announcement of a VIP of the host.
func (s *state) heardAnnouncement(now election.Instant, name, mac string) {
	v := s.vips[name]
	if v == nil || !v.held || !s.believes(mac) {
		return
	}
	if v.move.To != "" {
		v.move.heardAt = cmp.Or(v.move.heardAt, now)
		// With a dead server, the old holder would only refuse clients, among them its own programs.
		// A master must be told BACKUP before its successor can be told MASTER.
		isUrgent := s.reports[v.leader].Failure != "" || v.move.demotes
		if isUrgent || now >= v.move.heardAt.Add(handOverMin) {
			s.release(now, name, v, v.move.To+" has taken the VIP over")
		}
		return
	}
	again := v.conflictAt > 0 && now < v.conflictAt.Add(conflictWindow)
	v.conflictAt = now
	host, p := s.hostOf(mac)
	switch {
	case p == nil && now < v.since.Add(newFor):
		s.release(now, name, v, "machine "+mac+" already uses the address")
	case p == nil || s.alive(now, p) || !again: // messages decide; one announcement is no proof
	case position(v.order, p.heartbeat.Addresses) < position(v.order, s.own):
		s.release(now, name, v, host+" announces the VIP, but its heartbeats do not arrive")
	}
}
