package speaker

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// servers tells which nodes serve a VIP. It implements tunnels.Election, and any goroutine may use it.
type servers struct {
	self    string
	elector Elector
	cluster Cluster
	table   *table
}

func (s servers) Holders(vip netip.Addr) []string {
	name := viprequest.VIPName(vip)
	if r := s.table.find(name); r.candidacy == noCandidates {
		return []string{cmp.Or(s.cluster.VIP(name), r.vip).Status.Node} // a resting speaker has no Leases
	}
	return s.elector.Holders(name)
}

func (s servers) Announcers(vip netip.Addr) []string {
	if candidacy := s.table.find(viprequest.VIPName(vip)).candidacy; candidacy != nil {
		return slices.Collect(maps.Keys(candidacy.Ranks))
	}
	return nil
}

func (s servers) HeardWithin(node string, within time.Duration) bool {
	return s.elector.Status().Peers.Find(node).HeardWithin(within)
}

// isServedElsewhere reports whether clients of a VIP now come to another node.
func (s servers) isServedElsewhere(vip netip.Addr) bool {
	isOther := func(node string) bool { return node != s.self }
	return slices.ContainsFunc(s.Announcers(vip), isOther) || s.elector.ActingHolder(viprequest.VIPName(vip)).Node != ""
}
