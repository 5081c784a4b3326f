package standalone

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// WithConflicts marks the VIPs that the cluster of a speaker on this host has, too.
func (s Status) WithConflicts(clusterVIPs []netip.Addr) Status {
	inCluster := model.SetOf(model.Map(clusterVIPs, netip.Addr.String))
	s.VIPs = model.Map(s.VIPs, func(vip VIPStatus) VIPStatus {
		if inCluster[vip.Address] {
			vip.Conflict = "a Service or ConfigMap of this host's cluster has the same address, and the two cannot share it: " +
				"find it with kubectl fairlead status, and give it another address"
		}
		return vip
	})
	return s
}
