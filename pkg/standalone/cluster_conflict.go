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
			vip.Conflict = "a Service or ConfigMap in this host's Kubernetes cluster uses the same address. " +
				"Find it with kubectl fairlead status, and change its address"
		}
		return vip
	})
	return s
}
