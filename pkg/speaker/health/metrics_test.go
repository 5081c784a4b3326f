package health

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/outlier"
)

// failingChecker reports every backend as down.
type failingChecker struct{ Checker }

func (failingChecker) Verdict(model.Target) healthcheck.Verdict {
	return healthcheck.Verdict{Down: true}
}

func TestALostQuorumSaysWhetherAnswersAreWatched(t *testing.T) {
	for name, test := range map[string]struct {
		proto      model.Protocol
		forwarding model.Forwarding
		isOff      bool
		tunnelNode string
		want       string
	}{
		"Masquerade":                  {model.TCP, model.Masquerade, false, "", "watched"},
		"Direct":                      {model.TCP, model.Direct, false, "", "unwatched"},
		"Tunnel":                      {model.TCP, model.Tunnel, false, "", "unwatched"},
		"Transparent with an own pod": {model.TCP, model.Masquerade, false, "n1", "unwatched"},
		"UDP":                         {model.UDP, model.Masquerade, false, "", "unwatched"},
		"SCTP":                        {model.SCTP, model.Masquerade, false, "", "unwatched"},
		"no outlier detection":        {model.TCP, model.Masquerade, true, "", "unwatched"},
	} {
		m, vip := holder()
		m.config.Checker = failingChecker{}
		m.config.Detector = outlier.New(outlier.Config{Off: func() bool { return test.isOff }})
		vip.Object.Name = web.Addr.String()
		vip.Object.Spec.Address = web.Addr.String()
		vip.Object.Spec.Frontends[1].Protocol = corev1.Protocol(test.proto)
		vip.Plan = plan.Node(plan.Snapshot{
			NodeSettings: plan.NodeSettings{Node: "n1"},
			VIPs:         []*v1alpha1.VIP{vip.Object}, Slices: m.config.Slices, Routed: map[string]bool{vip.Object.Name: true},
		}).VIPPlans[0]
		port := model.Frontend{Addr: web.Addr, Port: web.Port, Proto: test.proto}
		backend := model.Backend{Addr: netip.AddrPortFrom(podOn(1), 80), Weight: 1, Forwarding: test.forwarding}
		vip.Plan.State.VirtualServices = []model.VirtualService{{Frontend: port, Backends: []model.Backend{backend}}}
		vip.Plan.Checked = []plan.CheckedBackend{{Backend: backend.Addr, Node: test.tunnelNode}}
		vip.Plan.Shortfalls = []plan.QuorumShortfall{{Frontend: port, Fallback: plan.FallbackAll}}
		m.degradedVIPs[vip.Addr] = vip
		m.updateMetrics()
		if got := series(m); !strings.HasPrefix(got, test.want+" forwarded 80") {
			t.Errorf("%s: the labels are %q, want %s", name, got, test.want)
		}
	}
}
