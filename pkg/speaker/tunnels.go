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

// clusterView describes the other nodes at the time of one reconcile. The packages tunnel and toobig read the
// description from their own goroutines, so the lists must not change.
type clusterView struct {
	self     string
	elector  Elector
	cluster  Cluster
	table    *table
	nodes    []plan.NodeInfo // sorted by name
	speakers map[string]election.Info
}

// Entries implements tunnelprobe.Cluster.
func (o *clusterView) Entries(vip netip.Addr) []string {
	holders := o.elector.Holders(viprequest.VIPName(vip))
	if row := o.table.find(viprequest.VIPName(vip)); row.candidacy == noCandidates {
		holders = []string{cmp.Or(o.cluster.VIP(row.vip.Name), row.vip).Status.Node} // a resting speaker has no Leases
	}
	return append(o.announcerNames(vip), holders[:min(len(holders), 1)]...)
}

// announcerNames returns the nodes that announce a VIP by BGP.
func (o *clusterView) announcerNames(vip netip.Addr) []string {
	if candidacy := o.table.find(viprequest.VIPName(vip)).candidacy; candidacy != nil {
		return slices.Collect(maps.Keys(candidacy.Ranks))
	}
	return nil
}

// Partners implements tunnelprobe.Cluster.
func (o *clusterView) Partners() (nodes []string) {
	for _, machine := range o.nodes {
		if machine.Name != o.self && o.speakers[machine.Name].ProbesTunnels {
			nodes = append(nodes, machine.Name)
		}
	}
	return nodes
}

func (o *clusterView) nodeInfo(node string) *plan.NodeInfo {
	i, found := slices.BinarySearchFunc(o.nodes, node,
		func(m plan.NodeInfo, name string) int { return strings.Compare(m.Name, name) })
	if !found {
		return &plan.NodeInfo{}
	}
	return &o.nodes[i]
}

// Addresses implements tunnelprobe.Cluster.
func (o *clusterView) Addresses(node string) []netip.Addr {
	machine := o.nodeInfo(node)
	return slices.Concat(machine.Addresses, machine.Own)
}

// LivedSince implements tunnelprobe.Cluster.
func (o *clusterView) LivedSince(node string, within time.Duration) bool {
	silent, known := o.elector.Status().SilentFor[node]
	return known && silent < within
}

// Announcers implements pmtu.Nodes.
func (o *clusterView) Announcers(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range o.announcerNames(vip) {
		if addr := o.nodeInfo(node).Address(vip.Is4()); node != o.self && addr.IsValid() {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// IsNode implements pmtu.Nodes.
func (o *clusterView) IsNode(addr netip.Addr) bool {
	return slices.ContainsFunc(o.nodes, func(m plan.NodeInfo) bool {
		return slices.Contains(m.Addresses, addr) || slices.Contains(m.Own, addr)
	})
}

// shareOutcome tells the trials of tunnels and the relay of ICMP errors what the kernel has now.
func (s *Speaker) shareOutcome(outcome datapath.Outcome, known *clusterView, settled bool) {
	if s.config.PMTU != nil && len(outcome.Routed) > 0 {
		s.config.PMTU.Set(known)
	}
	if table := outcome.Table; s.config.TunnelProber != nil && settled {
		table.Encapsulates = table.Encapsulates || len(table.TunnelEndpoints) > 0 // a node whose devices fail can still be a partner
		table.TunnelEndpoints = endpointsToProbe(outcome)
		s.config.TunnelProber.Set(table, known)
	}
}

// endpointsToProbe returns the node's addresses for packets in tunnels, in the address families that the kernel unwraps.
func endpointsToProbe(outcome datapath.Outcome) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(outcome.Table.TunnelEndpoints), func(end netip.Addr) bool {
		return outcome.Unwrapping != nil || outcome.TunnelFailures.Of(model.Frontend{Addr: end}) != ""
	})
}

// tunnelMTU returns what the trials know about the size of packets.
func (s *Speaker) tunnelMTU() model.TunnelMTU {
	if s.config.TunnelProber == nil {
		return model.TunnelMTU{}
	}
	return s.config.TunnelProber.Result().TunnelMTU
}

// describeTunnels fills in where the node takes packets in tunnels, and why not.
func (s *Speaker) describeTunnels(info *election.Info, outcome datapath.Outcome) {
	switch {
	case outcome.Unwrapping != nil:
		info.TunnelError = outcome.Unwrapping.Error()
	case s.skipsNetfilter.Load():
		info.TunnelError = plan.ErrSkipsNetfilter.Error()
	case info.MissingModule.Module != "":
		info.TunnelError = "its kernel has no module " + info.MissingModule.Module + ": load the module"
	}
	info.TunnelEndpoints, info.TunnelFailures = outcome.TunnelEndpoints, outcome.TunnelFailures
	if s.config.TunnelProber == nil {
		return
	}
	result := s.config.TunnelProber.Result()
	info.ProbesTunnels, info.SkipsTunnelProbes = s.config.TunnelProber.IsPartner(), s.config.TunnelProber.IsDisabled()
	info.TunnelFailures = slices.Concat(info.TunnelFailures, result.TunnelFailures)
	info.TunnelEndpoints = slices.DeleteFunc(slices.Clone(info.TunnelEndpoints), func(end netip.Addr) bool { return !result.Open(end) })
	for _, end := range endpointsToProbe(outcome) {
		untried := !result.Probed(end)
		info.Unprobed4, info.Unprobed6 = info.Unprobed4 || untried && end.Is4(), info.Unprobed6 || untried && end.Is6()
	}
}

// InvalidateKernel makes the speaker read and repair the node's devices, addresses and routes.
func (s *Speaker) InvalidateKernel() { s.interfacesUpdated() }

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
