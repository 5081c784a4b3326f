package datapath

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestIPVSKeepsConnectionsOnlyWhileNobodyNeedsThemToEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, sysctls := NewFakeKernel(nftables.NewFake()), &tunable{}
		d := f.NewDatapath()
		d.kernel.Sysctls = sysctls
		expect := func(when string, after time.Duration, keeps bool) {
			t.Helper()
			time.Sleep(after)
			d.Check()
			if _, err := d.RepairSysctls(); err != nil || sysctls.keeps != keeps {
				t.Errorf("%s: IPVS keeps connections: %t; error %v", when, sysctls.keeps, err)
			}
		}
		apply(t, d, holder())
		expect("soon after a change", expireConnsDuration/2, false)
		expect("at rest", expireConnsDuration, true)
		apply(t, d, holder())
		expect("after an Apply without a change", 0, true)

		draining := holder()
		draining.VIPs[0].VirtualServices[0].Backends[0].Weight = 0
		apply(t, d, draining)
		if sysctls.keeps {
			t.Error("IPVS keeps connections during a change")
		}
		expect("with a backend of weight 0", 2*expireConnsDuration, false)
		apply(t, d, holder())
		expect("at rest again", 2*expireConnsDuration, true)

		foreign := virtualService(netip.MustParseAddr("10.96.0.1"), 443, "10.87.1.1:6443")
		if _, err := f.IPVS.Apply(ipvs.Diff([]model.VirtualService{foreign}, nil, anyAddress)); err != nil {
			t.Fatal(err)
		}
		expect("beside another user of IPVS", time.Second, false)
	})
}
