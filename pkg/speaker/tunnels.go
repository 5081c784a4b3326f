package speaker

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// others describes the other nodes at the time of one reconcile. The packages tunnel and toobig read the
// description from their own goroutines, so the lists must not change.
type others struct {
	self     string
	elector  Elector
	cluster  Cluster
	table    *table
	machines []plan.Machine // sorted by name
	speakers map[string]election.Info
}

// Entries implements tunnelprobe.Cluster.
func (o *others) Entries(vip netip.Addr) []string {
	holders := o.elector.Holders(viprequest.VIPName(vip))
	if row := o.table.find(viprequest.VIPName(vip)); row.candidacy == noCandidates {
		holders = []string{cmp.Or(o.cluster.VIP(row.vip.Name), row.vip).Status.Node} // a resting speaker has no Leases
	}
	return append(o.routes(vip), holders[:min(len(holders), 1)]...)
}

// routes returns the nodes that announce a VIP by BGP.
func (o *others) routes(vip netip.Addr) []string {
	if candidacy := o.table.find(viprequest.VIPName(vip)).candidacy; candidacy != nil {
		return slices.Collect(maps.Keys(candidacy.Ranks))
	}
	return nil
}

// Partners implements tunnelprobe.Cluster.
func (o *others) Partners() (nodes []string) {
	for _, machine := range o.machines {
		if machine.Name != o.self && o.speakers[machine.Name].Tries {
			nodes = append(nodes, machine.Name)
		}
	}
	return nodes
}

func (o *others) machine(node string) *plan.Machine {
	i, found := slices.BinarySearchFunc(o.machines, node,
		func(m plan.Machine, name string) int { return strings.Compare(m.Name, name) })
	if !found {
		return &plan.Machine{}
	}
	return &o.machines[i]
}

// Addresses implements tunnelprobe.Cluster.
func (o *others) Addresses(node string) []netip.Addr {
	machine := o.machine(node)
	return slices.Concat(machine.Addresses, machine.Own)
}

// LivedSince implements tunnelprobe.Cluster.
func (o *others) LivedSince(node string, within time.Duration) bool {
	silent, known := o.elector.Status().SilentFor[node]
	return known && silent < within
}

// Announcers implements pmtu.Nodes.
func (o *others) Announcers(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range o.routes(vip) {
		if addr := o.machine(node).Address(vip.Is4()); node != o.self && addr.IsValid() {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// IsNode implements pmtu.Nodes.
func (o *others) IsNode(addr netip.Addr) bool {
	return slices.ContainsFunc(o.machines, func(m plan.Machine) bool {
		return slices.Contains(m.Addresses, addr) || slices.Contains(m.Own, addr)
	})
}

// shareOutcome tells the trials of tunnels and the relay of ICMP errors what the kernel has now.
func (s *Speaker) shareOutcome(outcome datapath.Outcome, known *others, settled bool) {
	if s.config.Relay != nil && len(outcome.Routed) > 0 {
		s.config.Relay.Set(known)
	}
	if table := outcome.Table; s.config.Trials != nil && settled {
		table.Wraps = table.Wraps || len(table.Wrapped) > 0 // a node whose devices fail can still be a partner
		table.Wrapped = endsToTry(outcome)
		s.config.Trials.Set(table, known)
	}
}

// endsToTry returns the node's addresses for packets in tunnels, in the address families that the kernel unwraps.
func endsToTry(outcome datapath.Outcome) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(outcome.Table.Wrapped), func(end netip.Addr) bool {
		return outcome.Unwrapping != nil || outcome.Closures.Of(model.Frontend{Addr: end}) != ""
	})
}

// tunnelSizes returns what the trials know about the size of packets.
func (s *Speaker) tunnelSizes() model.Sizes {
	if s.config.Trials == nil {
		return model.Sizes{}
	}
	return s.config.Trials.Result().Sizes
}

// describeTunnels fills in where the node takes packets in tunnels, and why not.
func (s *Speaker) describeTunnels(info *election.Info, outcome datapath.Outcome) {
	switch {
	case outcome.Unwrapping != nil:
		info.Obstacle = outcome.Unwrapping.Error()
	case s.skipsNetfilter.Load():
		info.Obstacle = plan.ErrSkipsNetfilter.Error()
	case info.Lack.Module != "":
		info.Obstacle = "its kernel has no module " + info.Lack.Module + ": load the module"
	}
	info.Ends, info.Closures = outcome.Ends, outcome.Closures
	if s.config.Trials == nil {
		return
	}
	result := s.config.Trials.Result()
	info.Tries, info.Trusting = s.config.Trials.Tries(), s.config.Trials.Trusting()
	info.Closures = slices.Concat(info.Closures, result.Closures)
	info.Ends = slices.DeleteFunc(slices.Clone(info.Ends), func(end netip.Addr) bool { return !result.Open(end) })
	for _, end := range endsToTry(outcome) {
		untried := !result.Tried(end)
		info.Untried4, info.Untried6 = info.Untried4 || untried && end.Is4(), info.Untried6 || untried && end.Is6()
	}
}

// DoubtKernel makes the speaker read and repair the node's devices, addresses and routes.
func (s *Speaker) DoubtKernel() { s.interfacesUpdated() }

// routers returns addresses in the networks where the node meets its routers, sorted.
func (s *Speaker) routers() []netip.Addr {
	gateways, _ := s.routing.gateways.list() // a BGPPeer that needs the gateways reports the error
	routers := model.GatewayAddrs(gateways)
	for _, session := range s.routing.sessions() {
		routers = append(routers, session.Router, session.Local)
	}
	slices.SortFunc(routers, netip.Addr.Compare)
	return slices.Compact(routers)
}
