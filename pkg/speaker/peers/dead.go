package peers

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
)

// Dead reports whether the node counts as dead, so that its backends get no new connections. A node is dead if the
// network path to the node or to its pods is dead. Package nodeping does the timing, and declares a path dead in these
// cases:
//
//   - The path has answered pings before, and now neither pings nor other checks get an answer for 0.9 s. A short
//     failover timeout halves that time. It is always 3 s if most nodes stop answering at once, because the fault may
//     then be on this node.
//   - The node's speaker has announced that the node is shutting down (see SpeakerState).
//   - The node's speaker is gone, and no backend accepts a connection for 1.8 s (see SpeakerState).
//   - This speaker has just started to ping the path, and the node was already known to be dead (see ReportedDead).
//
// The node recovers when its speaker or a backend answers, or two minutes after its kernel has started to answer. It
// also recovers if it was pinged only at its primary IP addresses, and turns out to answer only in the pod network.
//
// A node that fails pings is not dead if it answers in the other IP family, answers a keepalive, accepts or refuses a
// connection to the speaker's TCP port, or has a backend that accepts a connection. Pings are used because keepalives
// need a running speaker, and the kernel limits its ICMP errors to one a second.
//
// A stopped speaker alone never makes a node dead, because the node's pods still work. It only makes the node's VIPs
// move: see failure_detection.go in package election.
func (p Peer) Dead() bool {
	return p.AtNode == nodeping.Dead || p.AtPods == nodeping.Dead || p.inheritedDead
}

// SpeakerState returns the state of a node's speaker, which tells the pinger whether a ping reply is enough to consider
// the node alive. If the speaker is gone, a backend must also accept a connection. That state is returned only if
// askable is true, which means that the node has a backend that is known to allow connections from this node. Failed
// connections to other backends prove nothing, because a NetworkPolicy may allow only the clients' IPs.
func (t *Table) SpeakerState(node string, askable bool) nodeping.SpeakerState {
	switch {
	case t.LastHeartbeat(node).ShuttingDown:
		return nodeping.SpeakerShutsDown
	case askable && t.speakerIsGone(node):
		return nodeping.SpeakerGone
	}
	return nodeping.SpeakerRuns
}

func (t *Table) speakerIsGone(node string) bool {
	if !t.nodeExists(node) {
		return true
	}
	speaker := t.speakers.Find(node)
	shouldRespond := speaker.Heartbeat != nil && !speaker.Heartbeat.Inactive
	return t.input.Status.Joined && shouldRespond && !speaker.Responds()
}

// MayHaveFailed reports whether another node has been out of contact for longer than a short outage: its speaker has
// not been heard from for RenewsWithin, and either that speaker should be running or Kubernetes has given the node up.
// Unlike Dead, it does not need pings, but it is also true of some nodes whose pods work.
func (t *Table) MayHaveFailed(name string) bool {
	node := t.Node(name)
	if node == nil || name == t.input.Self || t.speakers.Find(name).HeardWithin(RenewsWithin) {
		return false
	}
	isCutOff, _ := t.CutOff()
	return !kube.NodeReady(node) || (t.speakerIsGone(name) && !isCutOff)
}

// TakesTunnels reports whether traffic for the node's pods may be sent through tunnels. It is false if the node is
// reachable only through the pod network, for example after its management link has failed.
func (p Peer) TakesTunnels() bool {
	switch p.AtPrimaryIP {
	case nodeping.Dead:
		return p.AtPods == nodeping.Dead // if the pods are unreachable too, falling back to SNAT would not help
	case nodeping.Unknown:
		// The tunnel address has never answered pings, but a firewall may just be dropping them. So stop using the
		// tunnels only if the node's pods are reachable and its speaker's heartbeat has expired.
		hasSpeaker := p.Alive || p.Info().Inactive
		return hasSpeaker || p.AtPods != nodeping.NoFault
	default:
		return true
	}
}

// nodesWithoutTunnels returns the sorted names of the nodes for which TakesTunnels is false.
func (t *Table) nodesWithoutTunnels() []string {
	nodes := slices.DeleteFunc(t.Unanswered(nodeping.ToPrimaryIP), func(node string) bool { return t.Find(node).TakesTunnels() })
	slices.Sort(nodes)
	return nodes
}

// findMaybeRebooted returns the nodes that may have rebooted, and whose speakers are not running yet. The tunnels that
// their last heartbeats list must not be used, because their pods can become ready before the speaker has set up the
// tunnels again. The pinger detects most reboots, and the Node's boot ID shows those that happened before this speaker
// started. A node that was found dead and is NotReady is included too, because this speaker may stop pinging it before
// it boots, and so miss the reboot.
func (t *Table) findMaybeRebooted(last *Table) []string {
	if last == nil {
		return t.findNewBootIDs()
	}

	var booted []string
	if t.input.Pings != nil {
		booted = t.input.Pings.Booted
	}
	nodes := slices.Concat(last.maybeRebooted, booted, t.findNewBootIDs())
	for _, node := range last.FoundDead() {
		if i, found := t.searchNodes(node); found && !kube.NodeReady(t.input.Nodes[i]) {
			nodes = append(nodes, node)
		}
	}

	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool {
		speaker := t.speakers.Find(node)
		// An inactive speaker (one that stays out of the election in a large cluster) never responds, so assume that it
		// runs unless the pings have shown a reboot.
		inactive := speaker.Info().Inactive && !slices.Contains(booted, node)
		return speaker.Responds() || inactive || !t.nodeExists(node)
	})
}

// findNewBootIDs returns the sorted names of the nodes without a speaker whose heartbeat is from an earlier boot.
func (t *Table) findNewBootIDs() (nodes []string) {
	for _, speaker := range t.speakers {
		info := speaker.Info()
		if speaker.Responds() || info.Inactive {
			continue
		}
		if len(info.TunnelEndpoints) > 0 && info.IsFromOtherBoot(t.BootID(speaker.Node)) {
			nodes = append(nodes, speaker.Node)
		}
	}
	return nodes
}

// Dead returns the sorted names of the dead nodes.
func (t *Table) Dead() []string {
	if len(t.inheritedDead) > 0 {
		return t.inheritedDead
	}
	return t.FoundDead()
}

// FoundDead returns the sorted names of the nodes that this speaker's own pings have found dead.
func (t *Table) FoundDead() []string {
	if t.input.Pings == nil {
		return nil
	}
	return nodesOf(t.input.Pings.Dead, nodeping.ToNode, nodeping.ToPods)
}

// WithoutPing returns the nodes whose primary addresses do not answer pings, but which are not known to be dead.
func (t *Table) WithoutPing() []string {
	if t.input.Pings == nil {
		return nil
	}
	return nodesOf(t.input.Pings.Unknown, nodeping.ToNode)
}

// Unanswered returns the nodes that do not answer pings on the given kind of path. Nodes whose path is dead come first.
func (t *Table) Unanswered(to nodeping.Destination) []string {
	if t.input.Pings == nil {
		return nil
	}
	return append(nodesOf(t.input.Pings.Dead, to), nodesOf(t.input.Pings.Unknown, to)...)
}

func nodesOf(paths []nodeping.Path, to ...nodeping.Destination) (nodes []string) {
	for _, path := range paths {
		if slices.Contains(to, path.To) {
			nodes = append(nodes, path.Node)
		}
	}
	return slices.Compact(nodes)
}

// ReportedDead returns the nodes that any live speaker lists as dead in its heartbeat. This speaker may have missed
// their death, because it was inactive or had no backends on them.
func (t *Table) ReportedDead() map[string]bool {
	dead := map[string]bool{}
	for _, speaker := range t.speakers {
		for _, node := range speaker.LiveInfo().DeadNodes {
			dead[node] = true
		}
	}
	return dead
}

// inheritDeadNodes returns the dead nodes that the heartbeats listed when this speaker started. The speaker relies on
// this list only until its own pings find any node dead or see one recover. From then on the result is nil.
func (t *Table) inheritDeadNodes(last *Table) []string {
	if t.input.Pings == nil || t.input.Pings.Revived || len(t.FoundDead()) > 0 {
		return nil
	}
	if last != nil && last.input.Pings != nil {
		return last.inheritedDead
	}
	dead := slices.Clone(t.input.Status.PreviousProcess.Info().DeadNodes)
	for _, speaker := range t.speakers {
		dead = append(dead, speaker.Info().DeadNodes...)
	}
	slices.Sort(dead)
	// Leave out nodes that are never pinged, because nothing would ever mark them as alive again.
	neverPinged := func(node string) bool { return node == t.input.Self || !t.nodeExists(node) }
	return slices.DeleteFunc(slices.Compact(dead), neverPinged)
}

// CutOff reports whether this node may be cut off from the cluster, because it has not heard from most other speakers
// for RenewsWithin. If the node is not cut off, the result named in is how soon it would be if it heard from no speaker
// again. That duration is 0 for a node without peers.
//
// Nodes that were removed or have announced their shutdown are ignored. A speaker that starts later never hears from
// them, so it would reach a different result than the others, and routers would prefer its routes.
func (t *Table) CutOff() (now bool, in time.Duration) {
	var unheard []time.Duration
	for _, speaker := range t.speakers {
		if speaker.Heard && !speaker.Info().ShuttingDown {
			unheard = append(unheard, speaker.UnheardFor)
		}
	}
	if len(unheard) == 0 {
		return false, 0
	}
	slices.Sort(unheard)
	ofMost := unheard[(len(unheard)-1)/2]
	return ofMost >= RenewsWithin, max(0, RenewsWithin-ofMost)
}

// Alone reports whether no other speaker answers keepalives. The caller passes in blocked the peers that renew their
// heartbeats but whose keepalives do not arrive. These peers count as not answering.
func (t *Table) Alone(blocked []string) bool {
	return !slices.ContainsFunc(t.speakers, func(p election.PeerStatus) bool {
		return p.Responds() && p.Node != t.input.Self && !slices.Contains(blocked, p.Node)
	})
}
