package datapath

import (
	"testing"
	"testing/synctest"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// arpSysctls counts how often strict ARP is set.
type arpSysctls struct {
	*sysctl.Fake
	calls int
}

func (s *arpSysctls) ConfigureDSR() ([]string, error) {
	s.calls++
	return nil, nil
}

func TestOnlyNodesWithVIPsOfKubeProxyGetStrictARP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewFakeKernel(nftables.NewFake()).NewDatapath()
		sysctls := &arpSysctls{Fake: sysctl.NewFake()}
		d.kernel.Sysctls = sysctls
		state := serviceProxyState()
		apply(t, d, state)
		if sysctls.calls > 0 {
			t.Error("a node gets strict ARP, although kube-proxy has bound no VIP")
		}
		state.KubeProxyIPVSFrontends = state.VIPs.ServiceProxyFrontends()
		apply(t, d, state)
		if sysctls.calls == 0 {
			t.Error("a node gets no strict ARP, although kube-proxy has bound a VIP")
		}
	})
}

func TestANodeWithARoutedVIPGetsStrictARP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewFakeKernel(nftables.NewFake()).NewDatapath()
		sysctls := &arpSysctls{Fake: sysctl.NewFake()}
		d.kernel.Sysctls = sysctls
		apply(t, d, routedState(vip4))
		if sysctls.calls == 0 {
			t.Error("the node would answer ARP for a VIP by BGP")
		}
	})
}
