package election

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Liveness messages show that a holder is on the network of its first address. On every other link, two standbys
// probe for one of the holder's VIPs by ARP or NDP.

const (
	watchersPerLink = 2
	// missesOffLink probes in a row must stay unanswered. They have twelve packets, and take 0.56 s.
	missesOffLink = 4
)

// NodeLink is a peer on an interface of this node.
type NodeLink struct{ Node, Link string }

// LinkWatch is the series of probes for a holder on a link.
type LinkWatch struct {
	// VIP is the address to probe for. Foreign is a VIP for which another host has answered.
	VIP, Foreign string
	// DueAt is the time of the next probe; never while one runs. HeardAt is the holder's last answer.
	DueAt, HeardAt Instant
	Misses         int
}

// LinkFault says in a heartbeat that a living holder does not answer for a VIP on an interface of the node.
type LinkFault struct {
	Interface string `json:"interface"`
	Holder    string `json:"holder"`
	VIP       string `json:"vip"`
	// NoWitness says that no other host answers there either, so the node itself may be cut off.
	NoWitness bool `json:"noWitness,omitempty"`
}

// isOffLink reports whether a holder is gone from a link. Some switches pass no probes between nodes, so silence
// counts only on a link on which a peer was heard.
func (d *decider) isOffLink(at NodeLink) bool {
	return d.view.Watches[at].Misses >= missesOffLink && d.view.SharedLinks[at.Link]
}

// withoutOffLink removes the candidates that have just lost their VIPs on the link, or say that they hear nobody there.
func (d *decider) withoutOffLink(vip VIP) VIP {
	hearsNobody := func(fault LinkFault) bool { return fault.NoWitness && fault.Holder == d.view.Self.Node }
	for _, node := range vip.Candidates {
		at, missed := d.view.OffLinkAt[NodeLink{node, vip.Link}]
		if missed && !d.isPast(at.Add(d.timing.HoldFor)) || vip.SeparateLink && slices.ContainsFunc(d.view.Infos[node].LinkFaults, hearsNobody) {
			vip = vip.without(node)
		}
	}
	return vip
}

// foundSilent reports whether no host at all answers the node on a link.
func (v *View) foundSilent(link string) bool {
	return slices.ContainsFunc(v.LinkFaults, func(fault LinkFault) bool { return fault.Interface == link && fault.NoWitness })
}

// watchLinks starts the probes that are due, and lists the faults that no takeover has ended.
func (d *decider) watchLinks() {
	d.out.Watches = d.chooseWatches()
	for at, watch := range d.out.Watches {
		if d.isPast(watch.DueAt) {
			watch.DueAt = never
			d.out.Watches[at] = watch
			d.out.WatchProbes[at] = watch.VIP
		}
		if !d.isOffLink(at) || !d.peerAnswers(at.Node) && !d.view.foundSilent(at.Link) {
			continue
		}
		fault := LinkFault{Interface: at.Link, Holder: at.Node, VIP: watch.VIP, NoWitness: d.lacksWitness(at.Link)}
		if watch.Misses > missesOffLink+1 {
			d.out.LinkFaults = append(d.out.LinkFaults, fault)
		}
	}
	slices.SortFunc(d.out.LinkFaults, func(a, b LinkFault) int { return cmp.Compare(a.VIP, b.VIP) })
}

// chooseWatches picks a VIP for each holder and link to watch. A new holder first gets the time to bind its VIPs. A
// former holder watches its successor, and no watch ends while it finds a fault.
func (d *decider) chooseWatches() map[NodeLink]LinkWatch {
	watches := map[NodeLink]LinkWatch{}
	leftToOthers := map[NodeLink][]string{} // many VIPs share their candidates
	// Until a holder has read the heartbeat of this speaker, it would take the probes for an address conflict.
	isKnown := d.view.Settled && d.isPast(d.view.SettledAt.Add(d.timing.RenewEvery))
	for _, vip := range d.view.VIPs {
		if !vip.SeparateLink || d.view.Liveness == nil || !isKnown {
			continue
		}
		at := NodeLink{d.view.serverOf(vip.Name), vip.Link}
		watch := d.view.Watches[at]
		chosen, isChosen := watches[at]
		isNew := vip.Name != watch.VIP && !d.isPast(d.view.Leases[vip.Name].Seen.Add(d.timing.HandOverMin))
		switch {
		case isNew || !d.view.Peers[at.Node].isUnrevoked():
		case isChosen && !chosen.prefers(vip.Name):
		case isChosen, watch.Misses > 0, d.view.States[vip.Name].Phase.serves(),
			!model.Same(leftToOthers[at], vip.Candidates) && d.watcherRank(vip, at.Node) < watchersPerLink:
			watch.VIP = vip.Name
			watches[at] = watch
		default:
			leftToOthers[at] = vip.Candidates
		}
	}
	return watches
}

// prefers reports whether another VIP suits the watch better. The answer to an IPv6 probe goes to all hosts.
func (w LinkWatch) prefers(vip string) bool {
	return w.VIP == w.Foreign || vip != w.Foreign && strings.Contains(vip, ".") && !strings.Contains(w.VIP, ".")
}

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
		if watch.Misses < missesOffLink {
			watch.DueAt = now
		} else if s.view.SharedLinks[at.Link] {
			s.view.OffLinkAt[at] = now
		}
	case node == "" && watch.Foreign == vip:
		watch.DueAt = now.Add(s.timing.HoldFor) // the holder has only this VIP, and a stranger uses the address
	case node != at.Node:
		watch.Foreign = vip
	}
	s.view.Watches[at] = watch
	s.signals.Decide = true
}

// HeardProbe handles an ARP or NDP probe of the host with a MAC address.
func (s *State) HeardProbe(link, mac string) {
	delete(s.view.OffLinkAt, NodeLink{s.nodeWithMAC[mac], link})
	s.view.SharedLinks[link] = s.view.SharedLinks[link] || s.nodeWithMAC[mac] != ""
}

// heardOnLink records that a peer has answered for a VIP.
func (s *State) heardOnLink(now Instant, at NodeLink) {
	delete(s.view.OffLinkAt, at)
	watch, watched := s.view.Watches[at]
	if !watched {
		return
	}
	if watch.Misses >= missesOffLink {
		s.view.ReturnedAt = now
	}
	watch.HeardAt = now
	watch.Misses = 0
	s.view.Watches[at] = watch
	s.view.SharedLinks[at.Link] = true
}
