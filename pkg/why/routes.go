package why

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Announcer is a node that announces the VIP to routers by BGP.
type Announcer struct {
	Node    string   `json:"node"`
	Routers []string `json:"routers"`
	// Reserve says why routers use other nodes, as long as there are any.
	Reserve string `json:"reserve,omitempty"`
	// Problems of its sessions do not keep the route from the routers.
	Problems []string `json:"problems,omitempty"`
}

func (a Announcer) String() string {
	text := a.Node + " to " + strings.Join(a.Routers, ", ")
	if a.Reserve != "" {
		text += fmt.Sprintf(" (only if no other node is left: %s)", a.Reserve)
	}
	return strings.Join(append([]string{text}, a.Problems...), "; ")
}

// routes finds the nodes that announce a VIP by BGP, and why other nodes do not.
func (c *Cluster) routes(a *Answer, vip *v1alpha1.VIP) {
	candidacy := c.candidates[vip.Name]
	a.routed = !vip.Spec.OnLAN()
	if a.routed {
		for _, node := range slices.Sorted(maps.Keys(candidacy.Excluded)) {
			if _, announces := candidacy.Ranks[node]; !announces {
				reason := cmp.Or(c.speakerProblem(node), candidacy.Excluded[node])
				a.Excluded = append(a.Excluded, Exclusion{node, reason})
			}
		}
	}
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if a.refusal = c.refusal(vip, addr); err != nil || a.refusal != "" {
		return
	}
	for _, node := range slices.Sorted(maps.Keys(candidacy.Ranks)) {
		info := c.facts.Heartbeats[node].Info
		routers, withheld := plan.RoutersFor(addr, vip.Spec.BGPPeers, info.Sessions, info.Withheld)
		announcer, missing := Announcer{Node: node, Routers: routers}, []string(nil)
		for _, session := range plan.SessionsOf(vip.Spec.BGPPeers, info.Sessions) {
			if session.Problem == "" && session.BFDProblem != "" {
				announcer.Problems = append(announcer.Problems, plan.Describe(session))
			}
			// A second BGPPeer for the router costs the VIP nothing.
			if session.Problem != "" && !slices.Contains(routers, session.Router.String()) {
				missing = append(missing, fmt.Sprintf("%s, for %s", plan.Describe(session),
					duration.HumanDuration(max(0, c.facts.Now.Sub(session.Since)))))
			}
		}
		if candidacy.Ranks[node] > 0 {
			announcer.Reserve = candidacy.Excluded[node]
		}
		if len(routers) > 0 {
			a.Announced = append(a.Announced, announcer)
		}
		if withheld != "" {
			a.Withheld = append(a.Withheld, Exclusion{node, withheld})
		}
		if len(info.Sessions) == 0 {
			missing = []string{"no BGPPeer applies to the node"}
		}
		if len(missing) > 0 {
			a.Unrouted = append(a.Unrouted, Exclusion{node, strings.Join(missing, "; ")})
		}
	}
	c.unusedRoutes(a, addr)
}

// unusedRoutes finds the routers that do not use the route of a VIP.
func (c *Cluster) unusedRoutes(a *Answer, vip netip.Addr) {
	unused := map[string]bool{}
	for _, node := range slices.Sorted(maps.Keys(c.live)) {
		for _, session := range c.facts.Heartbeats[node].Info.Sessions {
			if slices.Contains(session.Unused, vip) {
				unused[session.Router.String()] = true
				a.Withheld = append(a.Withheld, Exclusion{node, plan.DescribeUnused(session.Router, a.Address)})
			}
		}
	}
	a.unused = !slices.ContainsFunc(a.Announced, func(announcer Announcer) bool {
		return slices.ContainsFunc(announcer.Routers, func(router string) bool { return !unused[router] })
	})
}

// refusal says why no node announces a VIP by BGP although nodes could, or returns "".
func (c *Cluster) refusal(vip *v1alpha1.VIP, addr netip.Addr) string {
	const occupied = "another host uses the address"
	held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld)
	switch {
	case held == nil:
	case held.Status == metav1.ConditionTrue:
		return ""
	case held.Reason == v1alpha1.VIPReasonNodeAddress:
		return "the address belongs to the cluster or to its network"
	case held.Reason == v1alpha1.VIPReasonConflict:
		return occupied
	}
	for node := range c.live {
		if slices.ContainsFunc(c.facts.Heartbeats[node].Info.Occupants,
			func(o model.Occupant) bool { return o.VIP == addr }) {
			return occupied
		}
	}
	return ""
}

// routedSummary is the summary of a VIP that is announced by BGP alone.
func routedSummary(a *Answer, status *v1alpha1.VIPStatus) (healthy bool, text string) {
	var ready, all int
	_, err := fmt.Sscanf(status.Backends, "%d/%d", &ready, &all)
	count := len(a.Announced)
	announced := fmt.Sprintf("%d nodes announce it by BGP", count)
	if count == 1 {
		announced = "one node announces it by BGP"
	}
	switch {
	case a.refusal != "":
		return false, fmt.Sprintf("%s does not answer: no node announces it, because %s.", a.Address,
			a.refusal)
	case count == 0:
		return false, a.Address + " does not answer: no router knows it, because no node announces it."
	case a.unused:
		return false, fmt.Sprintf("%s does not answer here: %s, but no router uses the route.", a.Address, announced)
	case meta.IsStatusConditionTrue(status.Conditions, v1alpha1.VIPConflict):
		return false, fmt.Sprintf("%s answers only some clients: %s, but another host uses the address too.",
			a.Address, announced)
	case err != nil || all == 0:
		return false, fmt.Sprintf("%s does not answer: %s, but it has no backends.", a.Address, announced)
	case ready == 0:
		return false, fmt.Sprintf("%s does not answer: %s, but none of its %d backends is ready.",
			a.Address, announced, all)
	}
	return true, fmt.Sprintf("%s answers if the routers use its route: %s, and %d of %d backends are ready.",
		a.Address, announced, ready, all)
}
