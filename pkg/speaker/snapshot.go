package speaker

import (
	"net/netip"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/source"
)

// derived caches values that were computed from the watched objects and the election's status,
// together with the inputs. Unchanged inputs give the same slices again: see model.Same.
type derived struct {
	facts    facts
	machines []plan.Machine // from facts

	hold []string
	held map[string]bool

	settled    bool
	vips       []*v1alpha1.VIP
	candidates []plan.Candidacy
	refused    []refusal

	published published

	infoSent bool
	bound    []model.Binding
	failed   bool   // a VIP had failed
	bypass   string // see datapath.Outcome
}

// facts are what the speaker knows about nodes. The comments of Speaker and election.Status explain
// them.
type facts struct {
	nodes              []*corev1.Node
	speakers, reported map[string]election.Info
	own, gateways      []netip.Addr
	interfaces         []model.Interface
	unfit              []string
}

// machines combines the Node objects with the heartbeats of their speakers.
func (s *Speaker) machines(status election.Status) []plan.Machine {
	k, now := &s.derived, facts{
		s.cluster.Nodes(), status.Speakers, status.Reported, s.own, s.routing.gateways.published(),
		s.interfaces, s.unfit,
	}
	if k.machines != nil && reflect.DeepEqual(k.facts, now) {
		return k.machines
	}
	machines := make([]plan.Machine, 0, len(now.nodes))
	for _, node := range now.nodes {
		_, alive := status.Speakers[node.Name]
		told := status.Reported[node.Name].Machine(alive)
		if node.Name == s.config.Node { // the heartbeat may be late, and lists only some interfaces
			told = plan.Machine{
				Interfaces: s.interfaces, Unfit: s.unfit, Gateways: now.gateways, Own: s.own,
				Ends: told.Ends, Closures: status.Speakers[node.Name].Closures,
			}
		}
		machines = append(machines, kube.Machine(node, told))
	}
	k.facts, k.machines = now, machines
	return machines
}

// heldSet returns the names of the VIPs that this node may have bound.
func (s *Speaker) heldSet(status election.Status) map[string]bool {
	if k := &s.derived; k.held == nil || !slices.Equal(status.Hold, k.hold) {
		k.hold, k.held = status.Hold, model.SetOf(status.Hold)
	}
	return s.derived.held
}

// snapshot returns the input of the plan.
func (s *Speaker) snapshot(
	vips []*v1alpha1.VIP,
	machines []plan.Machine,
	held, routed map[string]bool,
) plan.Snapshot {
	return plan.Snapshot{
		VIPs: vips, Slices: s.cluster.EndpointSlices, Node: s.config.Node, Machines: machines,
		Interfaces: s.interfaces, Routers: s.routers(), Held: held, Routed: routed,
		Down: s.checks.checker.Down(), Previous: s.drains.planned, DrainProgress: s.drains.progress,
		DrainRound: s.drains.nextRound(), Bypass: s.derived.bypass,
		Isolated: s.config.Isolated, SkipsNetfilter: s.skipsNetfilter.Load(),
	}
}

// lastHolders returns the addresses of the other nodes that last held a VIP.
func (s *Speaker) lastHolders(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range s.elector.Holders(source.VIPName(vip)) {
		if node != s.config.Node {
			addresses = append(addresses, s.derived.facts.reported[node].Addresses...)
		}
	}
	return addresses
}
