package nftables

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelProbesFindHostPorts(t *testing.T) {
	table, _ := realTable(t)
	if err := netnstest.Address("lo", "10.0.0.1/24", "fd00::1/64"); err != nil {
		t.Fatal(err)
	}
	mustSync(t, table, model.NodeState{VIPs: model.VIPs{{Addr: web4.Addr, ServiceProxyFrontends: []model.Frontend{web4}}}})
	nft(t, `table inet portmap { chain pre { type nat hook prerouting priority dstnat
		fib daddr type local meta l4proto { 6, 17, 132 } th dport 80 dnat ip to 10.244.1.9:8080
		fib daddr type local meta l4proto { 6, 17, 132 } th dport 80 dnat ip6 to [fd00:244::9]:8080
	}
	chain later { type filter hook prerouting priority 0; th sport { 80, 81 } counter; }; }`)
	var probes, want []model.Frontend
	for _, proto := range []model.Protocol{model.TCP, model.UDP, model.SCTP} {
		for _, port := range []string{"10.0.0.1:80", "10.0.0.1:81", "[fd00::1]:80", "[fd00::1]:81"} {
			probes = append(probes, frontend(port, proto))
		}
		want = append(want, frontend("10.244.1.9:80", proto), frontend("[fd00:244::9]:80", proto))
	}
	want = model.Sorted(want, model.Frontend.Compare)
	netnstest.Eventually(t, "the probes find the host ports, and nothing else", time.Minute, func() bool {
		found, err := table.HostPorts(probes)
		if err != nil {
			t.Fatal(err)
		}
		return slices.Equal(found, want)
	})
	if later := nft(t, "list chain inet portmap later"); !strings.Contains(later, "packets 0 ") {
		t.Errorf("probes have gone on:\n%s", later)
	}
}
