package explain

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Note is a message about some objects, such as nodes.
type Note struct {
	Objects []string `json:"objects,omitempty"`
	Message string   `json:"message"`
}

func (n Note) String() string {
	if len(n.Objects) == 0 {
		return n.Message
	}
	return listNames(n.Objects, len(n.Objects)) + ": " + n.Message
}

// Notes have each message once, so that a thousand nodes with one fault take one line.
type Notes []Note

// add notes a message about an object. The object may be empty. An empty message is left out.
func (ns *Notes) add(object, message string) {
	if message == "" {
		return
	}
	i := slices.IndexFunc(*ns, func(n Note) bool { return n.Message == message })
	if i < 0 {
		i = len(*ns)
		*ns = append(*ns, Note{Message: message})
	}
	if objects := (*ns)[i].Objects; object != "" && (len(objects) == 0 || objects[len(objects)-1] != object) {
		(*ns)[i].Objects = append((*ns)[i].Objects, object)
	}
}

// maxNamed limits the names in one line of text.
const maxNamed = 5

// listNames lists the first few names of count objects, as in "n1, n2, n3, n4, n5 and 7 more".
func listNames(names []string, count int) string {
	names = names[:min(len(names), maxNamed)]
	if more := count - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// nodeNotes collects what may harm a VIP on the nodes that announce it, and the firewall rules that block it on the
// next candidates.
func (c *Cluster) nodeNotes(a *Answer) (notes Notes) {
	nodes := model.Map(a.Announced, func(a Announcer) string { return a.Node })
	if a.Node != "" && !slices.Contains(nodes, a.Node) {
		nodes = slices.Insert(nodes, 0, a.Node)
	}
	for _, node := range nodes {
		notes.add(node, c.livenessProblem(node))
		c.noteBlockedVIPs(node, a.Address, &notes)
		c.noteNodeHazards(node, &notes, &notes)
	}
	for _, next := range a.Next {
		if !slices.Contains(nodes, next.Node) {
			c.noteBlockedVIPs(next.Node, a.Address, &notes)
		}
	}
	addr, _ := netip.ParseAddr(a.Address) // an invalid address has no holder
	inNetwork := func(p netip.Prefix) bool { return p.Contains(addr) }
	if slices.ContainsFunc(c.facts.Heartbeats[a.Node].Info.Interfaces, func(i model.Interface) bool {
		return i.Name == a.Interface && !slices.ContainsFunc(i.Prefixes, inNetwork)
	}) && len(a.Announced) == 0 {
		notes.add(a.Node, reason.OffLink.For(a.Interface).String())
	}
	return notes
}

// livenessProblem says from which living speakers a node gets no answers to its liveness probes, or returns "".
func (c *Cluster) livenessProblem(node string) string {
	info := c.facts.Heartbeats[node].Info
	if info.UnheardCount == 0 {
		return ""
	}
	names := listNames(info.Unheard, info.UnheardCount)
	if info.UnheardCount > 1 && info.UnheardCount >= len(c.live)-c.countResting()-1 {
		names = "any other node"
	}
	return reason.Unheard.For(names, info.LivenessPort).String()
}

// deadNodes returns the nodes that a living speaker takes for dead.
func (c *Cluster) deadNodes() map[string]bool {
	dead := map[string]bool{}
	for node := range c.live {
		for _, name := range c.facts.Heartbeats[node].Info.DeadNodes {
			dead[name] = true
		}
	}
	return dead
}

// Reasons of the events that speakers make about their Nodes.
const (
	eventRepaired = "Repaired"
	eventFirewall = "InputFirewall"
)

// noteBlockedVIPs notes the rules of a node's firewall against an address, or with "" against any VIP.
func (c *Cluster) noteBlockedVIPs(node, address string, notes *Notes) {
	for _, blocked := range c.facts.Heartbeats[node].Info.BlockedVIPs {
		if address == "" || address == blocked.VIP.String() {
			notes.add(node, reason.Blocked.For(blocked.VIP, blocked.Reason).String())
		}
	}
}

// noteNodeHazards notes what may harm the VIPs of a node: a firewall, the network plugin, and other programs.
// kube-proxy in ipvs mode repeats its damage, so that goes to the problems while it lasts.
func (c *Cluster) noteNodeHazards(node string, notes, problems *Notes) {
	info := c.facts.Heartbeats[node].Info
	if len(info.Firewalls) > 0 {
		notes.add(node, reason.Firewall.For(strings.Join(info.Firewalls, "; ")).String())
	}
	if info.LastingError != "" {
		problems.add(node, reason.KeepsFailing.For(info.LastingError).String())
	}
	if info.PolicyBypass != "" {
		notes.add(node, reason.Bypassed.For(info.PolicyBypass).String())
	}
	for _, event := range latestEvents(c.facts.NodeEvents[node]) {
		age := c.facts.Now.Sub(event.At.Time)
		text := strings.TrimPrefix(event.Message, "node "+node+": ")
		switch {
		// After a burst, client-go sends only one event in five minutes.
		case event.Reason == eventRepaired && strings.Contains(text, model.KubeProxyDevice) && age < 10*time.Minute:
			problems.add(node, "within the last 10 minutes, "+text)
		// An older speaker names a firewall only in an event, which stays when the firewall is gone.
		case (event.Reason == eventRepaired || event.Reason == eventFirewall && info.Version == "") && age < time.Hour:
			notes.add(node, "within the last hour, "+text)
		}
	}
}

// poolConditions returns the conditions of a pool that say more than that it has addresses.
func poolConditions(pool *v1alpha1.VIPPool) (out []Problem) {
	if pool == nil {
		return nil
	}
	// Ready repeats what Overlap and Exhausted say. The message of a ready pool has its remarks after the first clause.
	ready := meta.FindStatusCondition(pool.Status.Conditions, v1alpha1.PoolReady)
	if ready != nil && (ready.Status != metav1.ConditionTrue || strings.Contains(ready.Message, "; ")) {
		out = append(out, Problem{ready.Type, ready.Reason, ready.Message, ready.LastTransitionTime})
	}
	return out
}

// liveNodes returns the nodes with a living speaker, sorted.
func (c *Cluster) liveNodes() []string { return slices.Sorted(maps.Keys(c.live)) }
