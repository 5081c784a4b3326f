package speaker

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// vipLocator tells which nodes serve a VIP. It implements tunnels.Election, and any goroutine may use it.
type vipLocator struct {
	localNodeName string
	elector       Elector
	cluster       Cluster
	vipStates     *vipStateTable
}

func (l vipLocator) Holders(vip netip.Addr) []string {
	name := viprequest.VIPName(vip)
	if r := l.vipStates.findCommittedRow(name); r.candidateNodes == candidacyWhileInactive {
		// An inactive speaker (one that stays out of the election in a large cluster) does not watch the Leases, so it
		// relies on the VIP's status.
		return []string{cmp.Or(l.cluster.VIP(name), r.vip).Status.Node}
	}
	return l.elector.Holders(name)
}

func (l vipLocator) Announcers(vip netip.Addr) []string {
	if candidacy := l.vipStates.findCommittedRow(viprequest.VIPName(vip)).candidateNodes; candidacy != nil {
		return slices.Collect(maps.Keys(candidacy.Ranks))
	}
	return nil
}

func (l vipLocator) HeardWithin(node string, within time.Duration) bool {
	return l.elector.Status().Peers.Find(node).HeardWithin(within)
}

// isServedByOtherNode reports whether another node announces the VIP, so that clients can reach it there.
func (l vipLocator) isServedByOtherNode(vip netip.Addr) bool {
	isOther := func(node string) bool { return node != l.localNodeName }
	return slices.ContainsFunc(l.Announcers(vip), isOther) || l.elector.ActingHolder(viprequest.VIPName(vip)).Node != ""
}

// reachesHolder reports whether another node holds the VIP in Layer 2 mode, and this node reaches it on the VIP's link.
func (l vipLocator) reachesHolder(vip netip.Addr) bool {
	return l.elector.ActingHolder(viprequest.VIPName(vip)).Reachable
}
