package speaker

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// hasKubeProxyIPVSDevice reports whether kube-proxy runs in ipvs mode, in which it creates a dummy device.
func hasKubeProxyIPVSDevice(interfaces []netif.Interface) bool {
	return slices.ContainsFunc(interfaces, func(i netif.Interface) bool { return i.Name == model.KubeProxyDevice })
}

// kubeProxyIPVSFrontends returns the VIP ports that kube-proxy forwards in ipvs mode. It includes the VIPs that this
// speaker does not configure, because kube-proxy adds their addresses to this node too.
func (s *Speaker) kubeProxyIPVSFrontends() (frontends []model.Frontend) {
	if !s.localNetwork.kubeProxyUsesIPVS {
		return nil
	}
	for _, r := range s.vipStates.oldAndNewRows() {
		for i := range r.vip.Spec.Frontends {
			if f := &r.vip.Spec.Frontends[i]; f.IsDelegated() {
				frontends = append(frontends, model.Frontend{Addr: r.addr, Port: uint16(f.Port), Proto: model.Protocol(f.Protocol)})
			}
		}
	}
	return model.Sorted(frontends, model.Frontend.Compare)
}
