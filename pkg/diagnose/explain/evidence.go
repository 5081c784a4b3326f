package explain

import (
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// evidenceLasts is how long the heartbeat of a speaker that is being replaced shows that its VIPs are announced.
const evidenceLasts = 10 * time.Second

// doubtAbout returns why the status of a VIP, of any age, may be wrong. The heartbeats are seconds old.
func (c *Cluster) doubtAbout(vip *v1alpha1.VIP, byStatus reason.Finding) reason.Finding {
	node := c.facts.HolderLeases[vip.Name].Holder.Node
	heartbeat, known := c.facts.Heartbeats[node]
	switch {
	case c.facts.WriteError != "":
		return reason.WritesRefused.For(c.facts.WriteError)
	case node == "" && vip.Spec.OnLAN():
		return c.doubtAboutVacancy(c.facts.HolderLeases[vip.Name].Previous, byStatus)
	case !known || !vip.Spec.OnLAN() || heartbeat.Info.ShuttingDown:
		return reason.Finding{}
	case !c.live[node] && byStatus.Reason == reason.NoCandidate:
		return reason.Unconfirmed.As(reason.Unconfirmed.For(node, c.speakerProblem(node)).Sentence + "; " + byStatus.String())
	case !c.live[node], heartbeat.Restarting && c.facts.Now.Sub(heartbeat.Renewed) > evidenceLasts:
		return reason.Unconfirmed.For(node, c.speakerProblem(node))
	case heartbeat.Info.Lacks(vip.Name) && !byStatus.Found():
		return reason.Unbound.For(node)
	}
	for _, fault := range c.linkFaults {
		probed := c.VIP(fault.VIP)
		if fault.Holder == node && !fault.NoWitness && probed != nil && probed.Status.Interface == vip.Status.Interface {
			return fault.finding()
		}
	}
	return reason.Finding{}
}

// doubtAboutVacancy doubts that no node can hold a VIP, if its last holder has fallen silent. That node may have recovered
// without the API server, and serve provisionally.
func (c *Cluster) doubtAboutVacancy(last string, byStatus reason.Finding) reason.Finding {
	heartbeat := c.facts.Heartbeats[last]
	lacksNode := byStatus.Reason == reason.NoCandidate || byStatus.Reason == reason.NoLocalPod
	if !lacksNode || heartbeat.Identity.Epoch == "" || heartbeat.Restarting || c.facts.Now.Sub(heartbeat.Renewed) > staleRoutesUntil {
		return reason.Finding{}
	}
	misses := func(node string) bool { return slices.Contains(c.facts.Heartbeats[node].Info.Silent, last) }
	if c.live[last] && !slices.ContainsFunc(c.liveNodes(), misses) {
		return reason.Finding{}
	}
	return reason.Unconfirmed.As(reason.Unconfirmed.For(last, "its speaker is silent").Sentence + "; " + byStatus.String())
}

// Between these ages of a heartbeat, routers may have the routes of its speaker. It may have crashed (graceful restart), or
// only lack the API server.
const staleRoutesFrom, staleRoutesUntil = 25 * time.Second, 5 * time.Minute

// doubtAboutRoutes replaces the finding about a VIP without an announcer, if the VIP may still have a route.
func (c *Cluster) doubtAboutRoutes(found reason.Finding) reason.Finding {
	dead := c.deadNodes()
	for _, node := range c.nodes {
		heartbeat := c.facts.Heartbeats[node.Name]
		age := c.facts.Now.Sub(heartbeat.Renewed)
		if len(heartbeat.Info.Sessions) > 0 && !heartbeat.Info.Resting && !dead[node.Name] && age > staleRoutesFrom && age < staleRoutesUntil {
			return reason.Unconfirmed.As("routers may still have a route from the silent speaker of node " + node.Name + "; " + found.String())
		}
	}
	return found
}

// linkFault is what a living speaker reports about a link.
type linkFault struct {
	election.LinkFault
	node string
}

func (f linkFault) finding() reason.Finding {
	if f.NoWitness {
		return reason.LinkSilent.For(f.Interface)
	}
	return reason.HolderUnheard.For(f.node, f.Holder, f.Interface)
}
