package speaker

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/peers"
)

// clusterView describes the other nodes at the time of one reconcile. The packages tunnelprobe and pmtu read the
// description from their own goroutines, so the lists must not change.
type clusterView struct {
	self    string
	elector Elector
	cluster Cluster
	table   *table
	nodes   []plan.NodeInfo // sorted by name
	peers   *peers.Table
}

// Entries implements tunnelprobe.Cluster.
func (v *clusterView) Entries(vip netip.Addr) []string {
	holders := v.elector.Holders(viprequest.VIPName(vip))
	if row := v.table.find(viprequest.VIPName(vip)); row.candidacy == noCandidates {
		holders = []string{cmp.Or(v.cluster.VIP(row.vip.Name), row.vip).Status.Node} // a resting speaker has no Leases
	}
	return append(v.announcerNames(vip), holders[:min(len(holders), 1)]...)
}

// announcerNames returns the nodes that announce a VIP by BGP.
func (v *clusterView) announcerNames(vip netip.Addr) []string {
	if candidacy := v.table.find(viprequest.VIPName(vip)).candidacy; candidacy != nil {
		return slices.Collect(maps.Keys(candidacy.Ranks))
	}
	return nil
}

// Partners implements tunnelprobe.Cluster.
func (v *clusterView) Partners() (nodes []string) {
	for _, speaker := range v.peers.Speakers() {
		if speaker.Node == v.self || !speaker.LiveInfo().ProbesTunnels {
			continue
		}
		if _, exists := findNode(v.nodes, speaker.Node); exists {
			nodes = append(nodes, speaker.Node)
		}
	}
	return nodes
}

func (v *clusterView) nodeInfo(node string) *plan.NodeInfo {
	i, found := findNode(v.nodes, node)
	if !found {
		return &plan.NodeInfo{}
	}
	return &v.nodes[i]
}

// Addresses implements tunnelprobe.Cluster.
func (v *clusterView) Addresses(node string) []netip.Addr {
	info := v.nodeInfo(node)
	return slices.Concat(info.Addresses, info.Own)
}

// LivedSince implements tunnelprobe.Cluster.
func (v *clusterView) LivedSince(node string, within time.Duration) bool {
	return v.elector.Status().Peers.Find(node).HeardWithin(within)
}

// Announcers implements pmtu.Nodes.
func (v *clusterView) Announcers(vip netip.Addr) (addresses []netip.Addr) {
	for _, node := range v.announcerNames(vip) {
		if addr := v.nodeInfo(node).Address(vip.Is4()); node != v.self && addr.IsValid() {
			addresses = append(addresses, addr)
		}
	}
	return addresses
}

// IsNode implements pmtu.Nodes.
func (v *clusterView) IsNode(addr netip.Addr) bool {
	return slices.ContainsFunc(v.nodes, func(m plan.NodeInfo) bool {
		return slices.Contains(m.Addresses, addr) || slices.Contains(m.Own, addr)
	})
}

// shareOutcome tells the tunnel prober and the PMTU forwarder what the kernel has now.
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

// endpointsToProbe returns the node's tunnel endpoints in the address families that the kernel decapsulates.
func endpointsToProbe(outcome datapath.Outcome) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(outcome.Table.TunnelEndpoints), func(endpoint netip.Addr) bool {
		return outcome.DecapError != nil || outcome.TunnelFailures.Of(model.Frontend{Addr: endpoint}) != ""
	})
}

// tunnelMTU returns what the tunnel probes have found out about the MTU.
func (s *Speaker) tunnelMTU() model.TunnelMTU {
	if s.config.TunnelProber == nil {
		return model.TunnelMTU{}
	}
	return s.config.TunnelProber.Result().TunnelMTU
}

// describeTunnels fills in where the node takes packets in tunnels, and why not.
func (s *Speaker) describeTunnels(info *election.Info, outcome datapath.Outcome) {
	switch {
	case outcome.DecapError != nil:
		info.TunnelError = outcome.DecapError.Error()
	case s.cilium().MaySkipNetfilter():
		info.TunnelError = plan.ErrSkipsNetfilter.Error()
	case info.MissingModule.Module != "":
		info.TunnelError = "its kernel has no module " + info.MissingModule.Module + ": load the module"
	}
	info.TunnelEndpoints, info.TunnelFailures = outcome.TunnelEndpoints, outcome.TunnelFailures
	if s.config.TunnelProber == nil {
		return
	}
	result := s.config.TunnelProber.Result()
	info.ProbesTunnels = s.config.TunnelProber.IsPartner()
	info.SkipsTunnelProbes = s.config.TunnelProber.IsDisabled()
	info.TunnelFailures = slices.Concat(info.TunnelFailures, result.TunnelFailures)
	info.TunnelEndpoints = slices.DeleteFunc(slices.Clone(info.TunnelEndpoints), func(endpoint netip.Addr) bool { return !result.Open(endpoint) })
	for _, endpoint := range endpointsToProbe(outcome) {
		unprobed := !result.Probed(endpoint)
		info.Unprobed4 = info.Unprobed4 || (unprobed && endpoint.Is4())
		info.Unprobed6 = info.Unprobed6 || (unprobed && endpoint.Is6())
	}
}

// InvalidateKernel makes the speaker read and repair the node's devices, addresses and routes.
func (s *Speaker) InvalidateKernel() { s.interfacesUpdated() }
