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
		return c.doubtAboutVacancy(byStatus)
	case !known || !vip.Spec.OnLAN() || heartbeat.Info.ShuttingDown:
		return reason.Finding{}
	case !c.live[node] && byStatus.Reason == reason.NoCandidate:
		return reason.Unconfirmed.As(reason.Unconfirmed.For(node, c.speakerProblem(node)).Sentence() + ". " + byStatus.String())
	case !c.live[node], heartbeat.Restarting && c.facts.Now.Sub(heartbeat.Renewed) > evidenceLasts:
		return reason.Unconfirmed.For(node, c.speakerProblem(node))
	case heartbeat.Info.LastingError != "" && c.holderLacks(vip) && byStatus.Reason != reason.Taken:
		return reason.NotBound.For(node, heartbeat.Info.LastingError)
	case c.holderLacks(vip) && !byStatus.Found():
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

// bindingTakes is the time in which a new holder binds a VIP, and its heartbeat shows that.
const bindingTakes = 4 * time.Second

// holderLacks reports whether the node that the Lease of a VIP names has not bound it, by that node's own heartbeat.
func (c *Cluster) holderLacks(vip *v1alpha1.VIP) bool {
	lease := c.facts.HolderLeases[vip.Name]
	heartbeat := c.facts.Heartbeats[lease.Holder.Node]
	hadTime := heartbeat.Renewed.Sub(lease.Since) > bindingTakes
	return heartbeat.Info.Lacks(vip.Name) || (hadTime && heartbeat.Info.Bound.Lacks(vip.Name))
}

// doubtAboutVacancy doubts that no node may hold a VIP, if a speaker has lately fallen silent. Without the API server that
// speaker goes by what it read last, and may serve the VIP provisionally.
func (c *Cluster) doubtAboutVacancy(byStatus reason.Finding) reason.Finding {
	if !slices.Contains([]*reason.Reason{reason.NoCandidate, reason.NoLocalPod, reason.NoLocalEndpoint, reason.NodeAddress}, byStatus.Reason) {
		return reason.Finding{}
	}
	missed := c.silentNodes()
	for _, node := range c.nodes {
		heartbeat := c.facts.Heartbeats[node.Name]
		mayServe := len(heartbeat.Info.Interfaces) > 0 && !heartbeat.Info.Resting && !heartbeat.Info.ShuttingDown && !c.dead[node.Name]
		isSilent := !c.live[node.Name] || missed[node.Name]
		if mayServe && isSilent && c.facts.Now.Sub(heartbeat.Renewed) < staleUntil {
			return reason.Unconfirmed.As("the speaker on node " + node.Name + " is not responding, but may still be announcing the " +
				"address. " + byStatus.String())
		}
	}
	return reason.Finding{}
}

// Between these ages of a heartbeat, routers may have the routes of its speaker. It may have crashed (graceful restart), or
// only lack the API server. staleUntil also ends the doubt about a VIP without a holder.
const staleRoutesFrom, staleUntil = 25 * time.Second, 5 * time.Minute

// doubtAboutRoutes replaces the finding about a VIP without an announcer, if the VIP may still have a route.
func (c *Cluster) doubtAboutRoutes(found reason.Finding) reason.Finding {
	for _, node := range c.nodes {
		heartbeat := c.facts.Heartbeats[node.Name]
		age := c.facts.Now.Sub(heartbeat.Renewed)
		if len(heartbeat.Info.Sessions) > 0 && !heartbeat.Info.Resting && !c.dead[node.Name] && age > staleRoutesFrom && age < staleUntil {
			return reason.Unconfirmed.As("the speaker on node " + node.Name + " is not responding, but routers may still have its " +
				"route. " + found.String())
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
