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

// kubeProxyIPVSFrontends returns the frontends that kube-proxy serves in ipvs mode. It looks at all VIPs and not only
// at those in this node's plan, because kube-proxy also binds the VIPs that this node does not program.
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
