package standalone

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// WithConflicts sets Conflict for each VIP whose address is also a VIP in the Kubernetes cluster that this host belongs
// to.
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
