package peers

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/kube"
)

// Dead reports whether the node counts as dead, so that its backends get no new connections. That is so if the path to
// the node or the path to its pods is dead. The pinger counts the times (nodeping, pathState.judge), and calls a path dead:
//
//   - if it has answered pings before, and now neither a ping nor a check is answered for 0.9 s. The time is 3 s if most
//     nodes stop at once, because then the fault may be here. A short failover timeout halves only the 0.9 s;
//   - if the node's speaker has said that the node shuts down: see SpeakerState;
//   - if the speaker is gone, and no backend accepts a connection for 1.8 s: see SpeakerState;
//   - if it is new, and the node was dead before: see ReportedDead.
//
// The node is back when its speaker or a backend answers, or two minutes after its kernel began to.
//
// The end of a speaker alone never makes a node dead, because its pods still serve. It only moves the node's VIPs: see
// failure_detection.go in package election.
func (p Peer) Dead() bool {
	return p.AtNode == nodeping.Dead || p.AtPods == nodeping.Dead || p.inheritedDead
}

// SpeakerState says whether an answer of a node's kernel is enough. askable says that the node has a backend which
// must accept connections of this node. A NetworkPolicy may keep nodes from pods that see their clients, so it proves
// nothing if these pods do not answer.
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
	shouldRespond := speaker.Heartbeat != nil && !speaker.Heartbeat.Resting
	return t.input.Status.Joined && shouldRespond && !speaker.Responds()
}

// TakesTunnels is false for a node that only the pod network reaches, as when its management link fails.
func (p Peer) TakesTunnels() bool {
	switch p.AtTunnels {
	case nodeping.Dead:
		return p.AtPods == nodeping.Dead // SNAT would not reach its pods either
	case nodeping.Unknown:
		// A firewall may drop the pings, so the heartbeat must have ended, too.
		hasSpeaker := p.Alive || p.Info().Resting
		return hasSpeaker || p.AtPods != nodeping.NoFault
	default:
		return true
	}
}

// nodesWithoutTunnels returns the nodes for which TakesTunnels is false, in order.
func (t *Table) nodesWithoutTunnels() []string {
	nodes := slices.DeleteFunc(t.Unanswered(nodeping.ToTunnels), func(node string) bool { return t.Find(node).TakesTunnels() })
	slices.Sort(nodes)
	return nodes
}

// findMaybeRebooted returns the nodes that may have booted, and whose speakers have not returned. Their pods may be ready first,
// so their last heartbeats promise no tunnels. The pings find a boot, unless Kubernetes has given the dead node up.
func (t *Table) findMaybeRebooted(last *Table) []string {
	if last == nil {
		return nil
	}
	var booted []string
	if t.input.Pings != nil {
		booted = t.input.Pings.Booted
	}
	nodes := slices.Concat(last.maybeRebooted, booted)
	for _, node := range last.FoundDead() {
		if i, found := t.searchNodes(node); found && !kube.NodeReady(t.input.Nodes[i]) {
			nodes = append(nodes, node)
		}
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(node string) bool {
		speaker := t.speakers.Find(node)
		rests := speaker.Info().Resting && !slices.Contains(booted, node) // its heartbeat outlasts a boot
		return speaker.Responds() || rests || !t.nodeExists(node)
	})
}

// Dead returns the dead nodes, in order.
func (t *Table) Dead() []string {
	if len(t.inheritedDead) > 0 {
		return t.inheritedDead
	}
	return t.FoundDead()
}

// FoundDead returns the nodes that are dead by this speaker's own pings, in order.
func (t *Table) FoundDead() []string {
	if t.input.Pings == nil {
		return nil
	}
	return nodesOf(t.input.Pings.Dead, nodeping.ToNode, nodeping.ToPods)
}

// WithoutPing returns the nodes whose first addresses answer no ping although they may live.
func (t *Table) WithoutPing() []string {
	if t.input.Pings == nil {
		return nil
	}
	return nodesOf(t.input.Pings.Unknown, nodeping.ToNode)
}

// Unanswered returns the nodes that answer no ping at a destination. Those with a dead path come first.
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

// ReportedDead returns the nodes that a living speaker calls dead. This one may have rested, or had no backends there.
func (t *Table) ReportedDead() map[string]bool {
	dead := map[string]bool{}
	for _, speaker := range t.speakers {
		for _, node := range speaker.LiveInfo().DeadNodes {
			dead[node] = true
		}
	}
	return dead
}

// inheritDeadNodes lets a new speaker begin with the dead nodes in the heartbeats. They count until its own pings have named a dead node.
func (t *Table) inheritDeadNodes(last *Table) []string {
	if t.input.Pings == nil || t.input.Pings.Revived || len(t.FoundDead()) > 0 {
		return nil
	}
	if last != nil && last.input.Pings != nil {
		return last.inheritedDead
	}
	dead := slices.Clone(t.input.Status.Predecessor.Info().DeadNodes)
	for _, speaker := range t.speakers {
		dead = append(dead, speaker.Info().DeadNodes...)
	}
	slices.Sort(dead)
	neverPinged := func(node string) bool { return node == t.input.Self || !t.nodeExists(node) } // so nothing could bring it back
	return slices.DeleteFunc(slices.Compact(dead), neverPinged)
}
