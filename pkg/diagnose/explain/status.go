package explain

import (
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/version"
)

// Installation holds the objects that NewStatus needs in addition to the Facts. A list is nil if it could not be read.
type Installation struct {
	Namespace string
	// Undefined lists Fairlead's resources whose CustomResourceDefinition is not installed.
	Undefined []string
	// Deployments, DaemonSets and Pods are those of Fairlead.
	Deployments []appsv1.Deployment
	DaemonSets  []appsv1.DaemonSet
	Pods        []corev1.Pod
	// Leader is the controllers' leader election Lease. It is an empty Lease if none exists, and nil if it could not be
	// read.
	Leader   *coordinationv1.Lease
	Peers    []v1alpha1.BGPPeer
	Services []corev1.Service
	// ConfigMaps are those of Fairlead's namespace.
	ConfigMaps []corev1.ConfigMap
	// Plugin is the version of the kubectl plugin.
	Plugin string
	// IgnoreServices makes problems of Services not count as unhealthy, so that a tenant's broken Service cannot fail
	// an installation or upgrade that waits for the status.
	IgnoreServices bool
}

// Status describes a whole installation.
type Status struct {
	// Healthy is true if everything could be read, and no part has a problem.
	Healthy bool   `json:"healthy"`
	Summary string `json:"summary"`
	Parts   []Part `json:"parts"`
	// Reboots has the nodes that are cordoned, in maintenance or finishing connections.
	Reboots []Reboot `json:"reboots"`
	Unread  []string `json:"unread,omitempty"`
}

// State is the verdict on a Part.
type State string

// The states of a Part. It is unknown if something could not be read and no problem was found. It is ignored if it has
// problems that do not count because of Installation.IgnoreServices.
const (
	StateOK      State = "ok"
	StateProblem State = "problem"
	StateUnknown State = "unknown"
	StateIgnored State = "ignored"
)

// Part is one topic of a Status.
type Part struct {
	Name    string `json:"name"`
	State   State  `json:"state"`
	Summary string `json:"summary"`
	// Problems make the status unhealthy. Notes do not.
	Problems Notes `json:"problems,omitempty"`
	Notes    Notes `json:"notes,omitempty"`
}

// These part names appear in the JSON output, where scripts rely on them.
const (
	partServices = "Services"
	partLiveness = "Signs of life"
	partReboots  = "Reboots"
)

// NewStatus judges an installation.
func NewStatus(facts Facts, in Installation) Status {
	facts.DaemonSets = in.DaemonSets
	c := newCluster(facts)
	s := Status{Unread: facts.Unread}

	leases := facts.Heartbeats != nil
	for _, topic := range []struct {
		name  string
		known bool
		check func(*Part, *Installation)
	}{
		{"Controllers", in.Leader != nil && in.Deployments != nil, c.checkControllers},
		{"Speakers", leases && facts.Nodes != nil && in.DaemonSets != nil, c.checkSpeakers},
		{"Versions", leases, c.checkVersions},
		{"Pools", facts.Pools != nil, c.checkPools},
		{"BGP sessions", leases && in.Peers != nil, c.checkBGPSessions},
		{partLiveness, leases, c.checkLiveness},
		{"Tunnels", leases && facts.VIPs != nil, c.checkTunnels},
		{partRelays, leases && facts.VIPs != nil, c.checkRelays},
		{partServices, in.Services != nil && facts.VIPs != nil, c.checkServices},
	} {
		if topic.name == partRelays && !c.usesRelays(&in) {
			continue
		}
		part := Part{Name: topic.name, State: StateUnknown, Summary: "not read"}
		if topic.known {
			topic.check(&part, &in)
			in.setState(&part)
		}
		s.Parts = append(s.Parts, part)
	}

	s.addReboots(c, &in)
	s.summarize(&in)
	return s
}

// addReboots fills in s.Reboots, and adds a part if that list has a node.
func (s *Status) addReboots(c *Cluster, in *Installation) {
	part := Part{Name: partReboots, State: StateOK}
	if len(s.Unread) > 0 {
		part.State = StateUnknown
	}
	s.Reboots = append([]Reboot{}, c.checkReboots(&part, in)...) // not nil, so that jq can iterate over it
	if len(s.Reboots) > 0 {
		s.Parts = append(s.Parts, part)
	}
}

// setState sets part.State from the part's problems. It is called for parts whose objects could be read.
func (in *Installation) setState(part *Part) {
	// The PROXY protocol relay is optional. If it is not installed, that is a problem of the Services that need it, not
	// of Fairlead itself.
	isMissingRelay := part.Name == partRelays && !slices.ContainsFunc(in.DaemonSets, isRelay)
	ofServices := part.Name == partServices || isMissingRelay
	switch {
	case len(part.Problems) == 0:
		part.State = StateOK
	case in.IgnoreServices && ofServices:
		part.State = StateIgnored
		part.Notes = slices.Concat(part.Problems, part.Notes)
		part.Problems = nil
	default:
		part.State = StateProblem
	}
}

// PartsWithProblems returns the names of the parts with a problem.
func (s *Status) PartsWithProblems() (names []string) {
	for _, part := range s.Parts {
		if part.State == StateProblem {
			names = append(names, part.Name)
		}
	}
	return names
}

func (s *Status) summarize(in *Installation) {
	switch troubled := s.PartsWithProblems(); {
	case slices.Contains(in.Undefined, "vips") && in.Deployments != nil && len(in.Deployments)+len(in.DaemonSets) == 0:
		s.Summary = version.LinkDocs("Fairlead is not installed in this cluster. See docs/start/install.md.")
	case len(troubled) > 0:
		s.Summary = "Fairlead has problems: " + strings.Join(model.Map(troubled, titleOf), ", ") + "."
	case len(s.Unread) > 0:
		s.Summary = "Fairlead's state is unknown, because some objects could not be read."
	case slices.ContainsFunc(s.Parts, notesMissingPeer):
		s.Healthy = true
		s.Summary = "No BGPPeer exists. BGP pools are unreachable unless another program announces them, or the router has a " +
			"static route."
	case slices.ContainsFunc(s.Parts, func(p Part) bool { return p.State == StateIgnored }):
		s.Healthy = true
		s.Summary = "Fairlead's own components report no problem. Some Services have problems, which are ignored because of --ignore-services."
	default:
		s.Healthy = true
		s.Summary = "Fairlead reports no problem."
	}
}

// notesMissingPeer reports whether a part has the note that no BGPPeer exists. That is the only note that may mean an
// outage, for example if the only BGPPeer was deleted.
func notesMissingPeer(p Part) bool {
	return slices.ContainsFunc(p.Notes, func(n Note) bool { return n.Code == reason.NoPeer.Code })
}

// countNoun returns a number with its noun.
func countNoun(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
