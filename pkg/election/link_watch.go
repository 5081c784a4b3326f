package election

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Liveness messages show that a holder is on the network of its first address. On every other link, two standbys
// probe for one of the holder's VIPs by ARP or NDP. link_watch_test.go has a row for each guard.

const (
	watchersPerLink = 2
	// missesOffLink probes in a row must stay unanswered. They have twelve packets, and take 0.56 s.
	missesOffLink = 4
	// On a slow network up to maxQuickProbes follow each other at once, so that one catches the late answer to another.
	maxQuickProbes = 7
)

// NodeLink is a peer on an interface of this node.
type NodeLink struct{ Node, Link string }

// LinkWatch is the series of probes for a holder on a link.
type LinkWatch struct {
	// VIP is the address to probe for. Foreign is a VIP for which another host has answered.
	VIP, Foreign string
	// DueAt is the time of the next probe; never while one runs. HeardAt is the holder's last answer.
	DueAt, HeardAt Instant
	// Misses counts the unanswered probes in a row, of which the first ended at MissedAt. Lost says that they are enough.
	Misses   int
	MissedAt Instant
	Lost     bool
}

// LinkFault says in a heartbeat that a living holder does not answer for a VIP on an interface of the node.
type LinkFault struct {
	Interface string `json:"interface"`
	Holder    string `json:"holder"`
	VIP       string `json:"vip"`
	// NoWitness says that no other host answers there either, so the node itself may be cut off.
	NoWitness bool `json:"noWitness,omitempty"`
}

// withoutOffLink removes the candidates that have just lost their VIPs on the link, or say that they hear nobody there.
func (d *decider) withoutOffLink(vip VIP) VIP {
	hearsNobody := func(fault LinkFault) bool { return fault.NoWitness && fault.Holder == d.view.Self.Node }
	for _, node := range vip.Candidates {
		wasGone := d.isWithin(offLinkHoldDown, d.view.OffLinkAt[NodeLink{node, vip.Link}])
		isCutOff := vip.SeparateLink && slices.ContainsFunc(d.view.Infos[node].LinkFaults, hearsNobody)
		if wasGone || isCutOff {
			vip = vip.without(node)
		}
	}
	return vip
}

// hearsNoHostOn reports whether no host at all answers the node on a link.
func (v *View) hearsNoHostOn(link string) bool {
	return slices.ContainsFunc(v.LinkFaults, func(fault LinkFault) bool { return fault.Interface == link && fault.NoWitness })
}

// watchLinks starts the probes that are due, and lists the faults that no takeover has ended.
func (d *decider) watchLinks() {
	d.chooseWatches()
	for at, watch := range d.out.Watches {
		d.wakeAt(watch.DueAt)
		// A holder that misses keepalives is searched for as well. The packets of both, and the gratuitous ARP of the
		// takeover, would exceed a switch's ARP limit (TestWhoWatchesAHolderOnItsLink).
		liveness := d.view.Liveness[at.Node]
		isOverdue := d.isPast(liveness.unansweredFor(overdueAfter + 2*liveness.Slowest))
		isSearched := isOverdue && !d.view.Searches[at.Node].Answered && !d.view.hearsNoHostOn(at.Link)
		if d.isPast(watch.DueAt) && !isSearched {
			watch.DueAt = never
			d.out.Watches[at] = watch
			d.out.WatchProbes[at] = watch.VIP
		}
		isLinkFault := d.peerAnswers(at.Node) || d.view.hearsNoHostOn(at.Link) // otherwise the whole node is dead
		if !d.isOffLink(at) || !isLinkFault {
			continue
		}
		d.requestWitness(at.Link, 0)
		fault := LinkFault{Interface: at.Link, Holder: at.Node, VIP: watch.VIP, NoWitness: d.lacksWitness(at.Link)}
		// A takeover ends the watch before that many misses. A report in between could lack the answer of the witness, and the
		// peers would take this node for cut off (TestWhenAHolderIsOffItsLink).
		if watch.Misses > missesOffLink+1 {
			d.out.LinkFaults = append(d.out.LinkFaults, fault)
		}
	}
	slices.SortFunc(d.out.LinkFaults, func(a, b LinkFault) int { return cmp.Compare(a.VIP, b.VIP) })
}

// chooseWatches picks a VIP for each holder and link to watch.
func (d *decider) chooseWatches() {
	d.out.Watches = map[NodeLink]LinkWatch{}
	// Until a holder of an earlier release knows this node's MAC address, it takes the probes for an address conflict.
	knownFrom := d.view.SettledAt.Add(introductionTime)
	d.wakeAt(knownFrom)
	if d.view.Liveness == nil || !d.view.Settled || !d.isPast(knownFrom) {
		return
	}
	leftToOthers := map[NodeLink][]string{} // many VIPs share their candidates
	for _, vip := range d.view.VIPs {
		if vip.SeparateLink && d.isPast(mayProbeFrom(vip)) {
			d.considerForWatch(vip, leftToOthers)
		}
	}
}

// considerForWatch makes a VIP the one by which the node watches its holder, if that is this node's job and no VIP suits better.
func (d *decider) considerForWatch(vip VIP, leftToOthers map[NodeLink][]string) {
	at := NodeLink{d.view.serverOf(vip.Name), vip.Link}
	watch := d.view.Watches[at]
	boundFrom := d.view.Leases[vip.Name].Seen.Add(bindTime)
	d.wakeAt(boundFrom)
	isNew := vip.Name != watch.VIP && !d.isPast(boundFrom)
	if isNew || !d.view.Peers[at.Node].isUnrevoked() {
		return
	}
	chosen, isChosen := d.out.Watches[at]
	if isChosen && !chosen.prefers(vip.Name) {
		return
	}
	// No watch ends while it finds a fault. A former holder watches its successor, and a fallback node its holder.
	isInvolved := d.view.States[vip.Name].Phase.serves() || d.isCalledDeadBy(at.Node)
	mustWatch := isChosen || watch.Misses > 0 || isInvolved
	if !mustWatch && (model.Same(leftToOthers[at], vip.Candidates) || d.watcherRank(vip, at.Node) >= watchersPerLink) {
		leftToOthers[at] = vip.Candidates
		return
	}
	watch.VIP = vip.Name
	d.out.Watches[at] = watch
}

// prefers reports whether another VIP suits the watch better. The answer to an IPv6 probe goes to all hosts.
func (w LinkWatch) prefers(vip string) bool {
	if w.VIP == w.Foreign {
		return true
	}
	return vip != w.Foreign && isIPv4(vip) && !isIPv4(w.VIP)
}

func isIPv4(vip string) bool { return strings.Contains(vip, ".") }

// watcherRank returns the node's place among the watchers of a VIP's holder. If the VIP has no standby, other nodes
// watch, so that the commands can tell of a fault.
func (d *decider) watcherRank(vip VIP, holder string) int {
	if len(vip.Candidates) < 2 && !d.isCandidate(vip) {
		vip.Candidates = slices.Collect(maps.Keys(d.working))
	}
	vip.Name = holder // the same order for all VIPs of the holder
	order := newPlacement(nil, d.working, d.peers.unreachable).assign(vip.without(holder))
	if rank := slices.Index(order, d.view.Self.Node); rank >= 0 {
		return rank
	}
	return watchersPerLink
}

// Watched handles the result of a probe of Step.WatchProbes.
func (s *State) Watched(now Instant, at NodeLink, vip string, answers Answers) {
	mac, answered := answers[vip]
	node := s.nodeWithMAC[mac]
	s.heardOnLink(now, NodeLink{node, at.Link})
	watch := s.view.Watches[at]
	watch.DueAt = now.Add(s.timing.WatchEvery)
	switch {
	case !answered:
		watch.Misses++
		if watch.Misses == 1 {
			watch.MissedAt = now
		}
		watch.Lost = watch.Misses >= missesOffLink && now >= watch.MissedAt.Add(s.view.Liveness[at.Node].replyTimeout(s.timing))
		// Clients wait from the first miss on, so the next probes follow at once.
		if s.view.ProbesPass[at.Link] && !watch.Lost && watch.Misses < maxQuickProbes {
			watch.DueAt = now
		}
		if s.view.ProbesPass[at.Link] && watch.Lost {
			s.view.OffLinkAt[at] = now
		}
	case node == "" && watch.Foreign == vip:
		watch.DueAt = now.Add(maxProbePause) // the holder has only this VIP, and a stranger uses the address
	case node != at.Node:
		// The answers of another host would hide the loss of the holder's link, so the watch changes to another VIP.
		watch.Foreign = vip
	default:
		s.noteProbesPass(at.Link)
	}
	s.view.Watches[at] = watch
	s.signals.Decide = true
}

// HeardProbe handles an ARP or NDP probe of the host with a MAC address.
func (s *State) HeardProbe(now Instant, link, mac string) {
	at := NodeLink{s.nodeWithMAC[mac], link}
	if at.Node == "" {
		return
	}
	if slices.Contains(s.info.DeadNodes, at.Node) {
		s.heardFallback(now, at)
	}
	s.view.ProbeHeardAt[at] = now
	delete(s.view.OffLinkAt, at)
	s.noteProbesPass(link)
}

// noteProbesPass records that a peer was heard on a link. If it is the first one, this node's own port may have just begun to
// forward, and the misses until now say nothing about the holders.
func (s *State) noteProbesPass(link string) {
	if s.view.ProbesPass[link] {
		return
	}
	s.view.ProbesPass[link] = true
	for at, watch := range s.view.Watches {
		if at.Link == link {
			watch.Misses, watch.Lost = 0, false
			s.view.Watches[at] = watch
		}
	}
}

// heardOnLink records that a peer has answered for a VIP.
func (s *State) heardOnLink(now Instant, at NodeLink) {
	delete(s.view.OffLinkAt, at)
	watch := s.view.Watches[at]
	if watch.Lost {
		s.view.ReturnedAt = now
	}
	watch.HeardAt = now
	watch.Misses, watch.Lost = 0, false
	s.view.Watches[at] = watch
}
