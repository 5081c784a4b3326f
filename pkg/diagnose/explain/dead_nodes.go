package explain

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// A speaker reports a node as dead if it does not respond to pings. If a node is only cut off from the pod network,
// both sides still reach the API server, and report each other as dead. This file turns such mutual reports into one
// finding about the node that is cut off.

// cutOffNode is a running node that does not reach the pods of other running nodes.
type cutOffNode struct {
	node    string
	others  []string
	finding reason.Finding
}

// nodePairs is a symmetric relation between nodes: each pair is stored in both directions.
type nodePairs map[string]map[string]bool

func (p nodePairs) add(a, b string) {
	for from, to := range map[string]string{a: b, b: a} {
		if p[from] == nil {
			p[from] = map[string]bool{}
		}
		p[from][to] = true
	}
}

// judgeDeadNodes divides the nodes that speakers report as dead into those that really are, and those that are running
// but cut off from the pod network.
func (c *Cluster) judgeDeadNodes() (dead map[string]bool, cutOff []cutOffNode) {
	dead = map[string]bool{}
	silent := c.silentNodes()
	reported, unreached := nodePairs{}, nodePairs{}

	for node := range c.live {
		info := c.facts.Heartbeats[node].Info
		for _, other := range slices.Concat(info.DeadNodes, info.PodsUnreached) {
			if c.runsBehindCut(node, other, silent) {
				unreached.add(node, other)
			}
		}
	}

	for node := range c.live {
		for _, other := range c.facts.Heartbeats[node].Info.DeadNodes {
			// An inactive speaker does not renew its heartbeat, so nothing shows whether its node is running. Assume
			// that such a node is running if the node that reports it as dead also cannot reach several running nodes,
			// because the reporting node is then the one that is cut off.
			excused := c.live[other] && c.facts.Heartbeats[other].Info.Inactive && len(unreached[node]) > 1
			if unreached[node][other] || excused {
				reported.add(node, other)
			} else {
				dead[other] = true
			}
		}
	}

	return dead, nameCutOffNodes(reported, unreached)
}

// runsBehindCut reports whether a node is running although it does not respond to pings from the node named observer. A
// valid heartbeat is not enough evidence, because a heartbeat stays valid for seconds after its node dies. The node
// must also report that it cannot reach the observer, or still answer the keepalive packets that speakers send each
// other.
func (c *Cluster) runsBehindCut(observer, node string, silent map[string]bool) bool {
	info := c.facts.Heartbeats[node].Info
	if !c.live[node] || info.Inactive || info.ShuttingDown {
		return false
	}
	missesObserver := slices.Contains(info.DeadNodes, observer) || slices.Contains(info.PodsUnreached, observer)
	answersKeepalives := info.LivenessPort != 0 && !silent[node]
	onlyPodsUnreached := answersKeepalives && slices.Contains(c.facts.Heartbeats[observer].Info.PodsUnreached, node)
	return missesObserver || onlyPodsUnreached
}

// nameCutOffNodes takes pairs of running nodes that cannot reach each other, and returns the nodes that are cut off
// from the pod network. Of each pair it blames the node that fails to reach more other nodes.
func nameCutOffNodes(reported, unreached nodePairs) (all []cutOffNode) {
	nodes := slices.Sorted(maps.Keys(reported))
	slices.SortStableFunc(nodes, func(a, b string) int { return len(unreached[b]) - len(unreached[a]) })
	for _, node := range nodes {
		if len(reported[node]) == 0 {
			continue
		}
		others := model.Distinct(slices.Collect(maps.Keys(reported[node])), slices.Collect(maps.Keys(unreached[node])))
		for _, other := range others {
			delete(reported[other], node)
		}
		all = append(all, cutOffNode{node, others, reason.PodNetworkCut.For(node, listNames(others, len(others)))})
	}
	return all
}

// silentNodes returns the nodes whose speakers have stopped answering the keepalive packets of other speakers.
func (c *Cluster) silentNodes() map[string]bool {
	silent := map[string]bool{}
	for node := range c.live {
		maps.Copy(silent, model.SetOf(c.facts.Heartbeats[node].Info.Silent))
	}
	return silent
}

// CutOff returns a finding for each node that is running although another node may consider it dead.
func (c *Cluster) CutOff() map[string]reason.Finding {
	byNode := map[string]reason.Finding{}
	for _, cut := range c.cutOff {
		byNode[cut.node] = cut.finding
		for _, other := range cut.others {
			byNode[other] = cmp.Or(byNode[other], cut.finding)
		}
	}
	return byNode
}

// whyDead returns the finding for a dead node.
func (c *Cluster) whyDead(node string) reason.Finding {
	isCordoned := slices.ContainsFunc(c.facts.Nodes, func(n *corev1.Node) bool { return n.Name == node && n.Spec.Unschedulable })
	return reason.ForDeadNode(node, isCordoned || c.facts.Heartbeats[node].Info.ShuttingDown)
}

// reportDeadNodes adds the nodes that are dead or cut off. Their Node objects may be gone.
func (c *Cluster) reportDeadNodes(p *Part) {
	for _, node := range slices.Sorted(maps.Keys(c.dead)) {
		p.report("", c.whyDead(node))
	}
	for _, cut := range c.cutOff {
		p.report("", cut.finding)
	}
}
