package explain

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// SourceIPs are the node addresses that pods see as the source IP, instead of the client's, when traffic is
// masqueraded.
type SourceIPs struct {
	// Addresses are the sorted source addresses of the nodes that may currently serve the VIP.
	Addresses []netip.Addr `json:"addresses"`
	// Unknown names the nodes that do not report a source address, because their speaker has no pod to reach yet.
	Unknown []string `json:"unknown,omitempty"`
	// hasCilium is true if Cilium enforces the policies, whose ipBlocks never match these addresses.
	hasCilium bool
}

// seesNodes reports whether the pods of a port see a node's address as the source IP of clients outside the cluster.
func (p Port) seesNodes() bool {
	masqueraded := p.Forwarding == v1alpha1.ForwardMasquerade || len(p.MasqueradedOn) > 0
	comesFromNode := p.ProxyProtocol != "" || (masqueraded && !p.Local)
	return p.Backends == v1alpha1.BackendPods && comesFromNode
}

// sourceIPs returns the node addresses that a VIP's pods see as source IPs. The result is nil if the pods see the real
// client IPs, or if no node reports an address.
func (c *Cluster) sourceIPs(a *Answer, vip *v1alpha1.VIP) *SourceIPs {
	addr, err := netip.ParseAddr(a.Address)
	if err != nil || !slices.ContainsFunc(a.Ports, Port.seesNodes) {
		return nil
	}

	candidacy := c.candidates[vip.Name]
	nodes := model.Distinct(singleLine(a.Node), candidacy.Nodes, slices.Collect(maps.Keys(candidacy.Ranks)))
	var out SourceIPs
	for _, node := range nodes {
		reported := slices.DeleteFunc(slices.Clone(c.facts.Heartbeats[node].Info.SourceIPs),
			func(source netip.Addr) bool { return source.Is4() != addr.Is4() })
		out.Addresses = append(out.Addresses, reported...)
		out.hasCilium = out.hasCilium || c.facts.Heartbeats[node].Info.Cilium.IsPresent()
		if len(reported) == 0 {
			out.Unknown = append(out.Unknown, node)
		}
	}

	if len(out.Addresses) == 0 {
		return nil
	}
	slices.SortFunc(out.Addresses, netip.Addr.Compare)
	out.Addresses = slices.Compact(out.Addresses)
	return &out
}

func (a Answer) sourceIPLines() []string {
	if a.SourceIPs == nil {
		return nil
	}

	list := strings.Join(shorten(model.Map(a.SourceIPs.Addresses, netip.Addr.String), sectionLines, "-o json"), ", ")
	lines := []string{"pods see connections coming from " + list}
	if slices.ContainsFunc(a.Ports, func(p Port) bool { return p.ProxyProtocol != "" }) {
		lines[0] += ", and must trust the PROXY header from these addresses"
	}
	if unknown := a.SourceIPs.Unknown; len(unknown) > 0 {
		lines = append(lines, "not known for "+listNames(unknown, len(unknown)))
	}

	hidesClients := slices.ContainsFunc(a.Ports, func(p Port) bool { return p.seesNodes() && p.ProxyProtocol == "" })
	switch {
	case a.SourceIPs.hasCilium:
		lines = append(lines, "Cilium's policies must allow them with fromEntities: [world, host, remote-node], because an ipBlock never matches a node")
	case hidesClients:
		lines = append(lines, "NetworkPolicies must allow these addresses, and also the client IPs")
	}

	if a.Inactive > 0 {
		lines = append(lines, "nodes whose speaker is inactive are not listed, and will use their own corresponding addresses when they "+
			"become active")
	}
	return lines
}
