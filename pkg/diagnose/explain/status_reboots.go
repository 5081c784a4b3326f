package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/model"
)

// Reboot says whether a node may reboot without disturbing the clients of VIPs. It does not consider the node's pods.
type Reboot struct {
	Node string `json:"node"`
	// MayReboot is true if the node is cordoned or in maintenance, and it is known that no VIP depends on the node.
	MayReboot bool `json:"mayReboot"`
	// HeldVIPs, RoutedVIPs and FinishingVIPs are the counts of leasefmt.RebootBlockers. They may be too low if Unknown is set.
	HeldVIPs      int `json:"heldVIPs"`
	RoutedVIPs    int `json:"routedVIPs"`
	FinishingVIPs int `json:"finishingVIPs"`
	// Until is when the node stops finishing connections at the latest. It is nil if there is no deadline.
	Until *metav1.Time `json:"until,omitempty"`
	// Unknown says why the node could not be checked.
	Unknown string `json:"unknown,omitempty"`
}

// checkReboots judges the nodes that are cordoned, in maintenance or finishing connections. It adds only notes to the
// part, because these nodes are normal in a healthy cluster.
func (c *Cluster) checkReboots(p *Part, in *Installation) (reboots []Reboot) {
	pods, held := in.speakerPods(), c.heldVIPsByNode()
	cordoned, ready := 0, 0
	for _, node := range c.facts.Nodes {
		blockers := c.rebootBlockers(node.Name, held[node.Name])
		isCordoned := node.Spec.Unschedulable || isInMaintenance(node)
		if !isCordoned && blockers.Finishing == 0 {
			continue
		}

		reboot := Reboot{
			Node: node.Name, HeldVIPs: blockers.Held, RoutedVIPs: blockers.Routed, FinishingVIPs: blockers.Finishing,
			Unknown: c.whyRebootIsUnknown(node, pods[node.Name], in),
		}
		if isCordoned {
			cordoned++
			p.Notes.add(node.Name, "StillHoldsVIPs", describeRemainingVIPs(node, blockers))
		}
		if blockers.Finishing > 0 {
			if !blockers.Until.IsZero() {
				reboot.Until = new(metav1.NewTime(blockers.Until))
			}
			p.Notes.add(node.Name, "FinishesConnections", fmt.Sprintf("do not reboot yet. The node finishes the connections of %s, %s",
				countNoun(blockers.Finishing, "VIP"), describeDeadline(blockers.Until, c.facts.Now)))
		}
		if reboot.Unknown != "" {
			p.Notes.add(node.Name, "RebootUnknown", "cannot tell whether the node may reboot, because "+reboot.Unknown)
		} else if blockers.Count() == 0 {
			reboot.MayReboot = true
			ready++
		}
		reboots = append(reboots, reboot)
	}

	p.Summary = "no node is cordoned or in maintenance"
	if cordoned > 0 {
		p.Summary = fmt.Sprintf("%d of %d nodes that are cordoned or in maintenance may reboot", ready, cordoned)
	}
	return reboots
}

func isInMaintenance(node *corev1.Node) bool {
	_, found := node.Labels[v1alpha1.LabelMaintenance]
	return found
}

// heldVIPsByNode counts the VIPs of each holder.
func (c *Cluster) heldVIPsByNode() map[string]leasefmt.RebootBlockers {
	byNode := map[string]leasefmt.RebootBlockers{}
	for _, vip := range c.facts.VIPs {
		addr, _ := netip.ParseAddr(vip.Spec.Address) // no node holds an invalid address
		held := byNode[c.holders[vip.Name]]
		held.AddHeld(addr)
		byNode[c.holders[vip.Name]] = held
	}
	return byNode
}

// rebootBlockers returns what a node's speaker reports, completed by the Leases. These may be newer than the report, and
// a speaker that is starting has none.
func (c *Cluster) rebootBlockers(node string, held leasefmt.RebootBlockers) (blockers leasefmt.RebootBlockers) {
	if reported := c.facts.Heartbeats[node].Info.RebootBlockers; reported != nil {
		blockers = *reported
	}

	if !c.live[node] && c.facts.Now.After(blockers.Until) {
		return leasefmt.RebootBlockers{} // other nodes have its VIPs, and the handovers in its kernel have expired
	}
	blockers.Held = max(blockers.Held, held.Held)
	blockers.Example = cmp.Or(blockers.Example, held.Example)
	return blockers
}

// whyRebootIsUnknown returns why the blockers of a node may be incomplete, or "". pod is its speaker's pod, or nil.
func (c *Cluster) whyRebootIsUnknown(node *corev1.Node, pod *corev1.Pod, in *Installation) string {
	heartbeat := c.facts.Heartbeats[node.Name]
	age := c.facts.Now.Sub(heartbeat.Renewed)
	isSilent := !heartbeat.Info.Inactive && age >= renewsWithin
	_, fault := c.speakerFault(node, pod)

	// A kernel finishes connections without a speaker, so a speaker must have been gone for the whole period.
	daemons := slices.DeleteFunc(slices.Clone(in.DaemonSets), isRelay)
	needsNoSpeaker := len(daemons) > 0 && !c.expectsSpeaker(node, pod, daemons) && age > model.HandoverPeriod

	switch {
	case len(c.facts.Unread) > 0:
		return "some objects could not be read"
	case needsNoSpeaker:
		return ""
	case fault != "", isSilent, c.dead[node.Name]:
		return "its speaker is not ready, or is not responding"
	case heartbeat.Info.RebootBlockers == nil:
		return "its speaker has not reported its VIPs yet"
	}
	return ""
}

// describeRemainingVIPs says which VIPs have not left a node that is cordoned or in maintenance, or returns "".
func describeRemainingVIPs(node *corev1.Node, blockers leasefmt.RebootBlockers) string {
	var remaining []string
	if blockers.Held > 0 {
		remaining = append(remaining, "holds "+countNoun(blockers.Held, "VIP"))
	}
	if blockers.Routed > 0 {
		remaining = append(remaining, "has the best BGP route for "+countNoun(blockers.Routed, "VIP"))
	}
	if len(remaining) == 0 {
		return ""
	}

	still := strings.Join(remaining, " and ")
	if isInMaintenance(node) {
		return fmt.Sprintf("do not reboot yet. The node is in maintenance, but still %s. If this lasts, run: kubectl fairlead why %s", still, blockers.Example)
	}
	return fmt.Sprintf("do not reboot yet. The node is cordoned, but still %s. To move its VIPs, run: kubectl label node %s %s=",
		still, node.Name, v1alpha1.LabelMaintenance)
}
