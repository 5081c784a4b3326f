package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// The speaker is stopped, because it would repair the damage at once.
func TestTheBalancerLeavesTheStateOfASpeakerAlone(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent, scenario.OnNodes("n1"))
	for _, addr := range webService(t, s, "together", "n2") {
		waitUntilClientSeen(t, s, "client", addr, 1)
	}
	must(t, s.Fault(ctx, cluster.StopSpeaker, "n2"))
	defer func() { must(t, s.Fault(ctx, cluster.StartSpeaker, "n2")) }()
	state := func() string {
		out, err := s.Output(ctx, "n2", "sh", "-c", "ip rule; ip route show table 7475; ip -br link show up; "+
			"ipvsadm -Ln | grep FWM | sort")
		must(t, err)
		return out
	}
	before := state()
	t.Run("fairlead-lb serves and cleans up", func(t *testing.T) {
		vip := netip.MustParseAddr("10.87.120.9")
		s.Serve(t, "n3", "http:8081")
		s.StartBalancerForTest(t, "n2", "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
		s.WaitForAnswer(t, "client", vip, 80)
	})
	if after := state(); after != before || !strings.Contains(before, "FWM") {
		t.Errorf("before:\n%safter:\n%s", before, after)
	}
}
