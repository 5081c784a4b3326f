package plan

import (
	"fmt"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// PeersWith reports whether a BGPPeer applies to a node with some labels.
func PeersWith(peer *v1alpha1.BGPPeer, nodeLabels map[string]string) (bool, error) {
	if peer.Spec.NodeSelector == nil {
		return true, nil
	}
	selector, err := metav1.LabelSelectorAsSelector(peer.Spec.NodeSelector)
	if err != nil {
		return false, fmt.Errorf("spec.nodeSelector cannot be read: %w", err)
	}
	return selector.Matches(labels.Set(nodeLabels)), nil
}

// RouterOf reads an entry of spec.addresses of a BGPPeer.
func RouterOf(text v1alpha1.RouterAddress) (netip.Addr, error) {
	router, err := netip.ParseAddr(string(text))
	if err != nil {
		return netip.Addr{}, fmt.Errorf("spec.addresses: %q is not an IP address: write the address of a "+
			"router", text)
	}
	return router.Unmap(), nil
}

// PeerStatus counts the sessions of a BGPPeer. sessions has the sessions of each node with a living
// speaker. A node without a speaker counts as one session that is missing.
func PeerStatus(
	peer *v1alpha1.BGPPeer, machines []Machine, sessions map[string][]model.Session,
) v1alpha1.BGPPeerStatus {
	up, all := 0, 0
	problems := grouped{nodes: map[string][]string{}}
	for _, machine := range machines {
		applies, err := PeersWith(peer, machine.Labels)
		if err != nil {
			return v1alpha1.BGPPeerStatus{Sessions: "0/0", Problem: err.Error()}
		}
		if !applies {
			continue
		}
		known := false
		for _, session := range sessions[machine.Name] {
			if session.Peer != peer.Name {
				continue
			}
			known = true
			if all++; session.Problem == "" {
				up++
				continue
			}
			problems.add(machine.Name, Describe(session))
		}
		if !known {
			all++
			problems.add(machine.Name, "the speaker has not opened a session")
		}
	}
	status := v1alpha1.BGPPeerStatus{Sessions: fmt.Sprintf("%d/%d", up, all), Problem: problems.String()}
	if all == 0 {
		status.Problem = "spec.nodeSelector matches no node: compare it with kubectl get nodes --show-labels"
	}
	return status
}

// grouped has the nodes of each problem. The order is that of the first nodes.
type grouped struct {
	problems []string
	nodes    map[string][]string
}

func (g *grouped) add(node, problem string) {
	if g.nodes[problem] == nil {
		g.problems = append(g.problems, problem)
	}
	g.nodes[problem] = append(g.nodes[problem], node)
}

// String returns "n1, n2: PROBLEM; n3: PROBLEM".
func (g *grouped) String() string {
	texts := make([]string, len(g.problems))
	for i, problem := range g.problems {
		texts[i] = shorten(g.nodes[problem], ", ") + ": " + problem
	}
	return shorten(texts, "; ")
}

// RoutersFor returns the routers that get the route of a VIP from a node. reason says why routers with
// a session do not get it.
func RoutersFor(
	vip netip.Addr, sessions []model.Session, withheld []model.Withheld,
) (routers []string, reason string) {
	if reason := model.WhyWithheld(withheld, vip); reason != "" {
		return nil, reason
	}
	var others []string
	for _, session := range sessions {
		if session.Carries(vip) {
			routers = append(routers, session.Router.String())
		} else if session.Problem == "" {
			others = append(others, session.Router.String())
		}
	}
	if len(others) > 0 {
		reason = fmt.Sprintf("router %s takes no routes of the VIP's family: activate the family for the "+
			"nodes there (kubectl fairlead router-config)", shorten(others, ", "))
	}
	return routers, reason
}

// Describe says why there is no session.
func Describe(session model.Session) string {
	if !session.Router.IsValid() {
		return session.Problem
	}
	return fmt.Sprintf("no session with %s: %s", session.Router, session.Problem)
}
