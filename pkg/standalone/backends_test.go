package standalone

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// planningSpeaker is a fake Speaker that computes the real plan for one VIP.
type planningSpeaker struct {
	Speaker
	snapshot plan.Snapshot
}

func (s *planningSpeaker) VIPPlan(string) *plan.VIPPlan     { return plan.Node(s.snapshot).VIPPlans[0] }
func (s *planningSpeaker) CheckFailure(model.Target) string { return "refused" }

func TestBackendsAreListedForEachPort(t *testing.T) {
	file, err := parse("lb.yaml", []byte(`hosts: [192.0.2.1]
vips:
- address: 192.0.2.10
  frontends:
  - {port: 80, backends: {addresses: [192.0.2.20, 192.0.2.21], weights: {192.0.2.21: 0}}, healthCheck: {type: TCP}}
  - {port: 81, backends: {addresses: [192.0.2.20], port: 80}, healthCheck: {type: HTTP}}
`))
	if err != nil {
		t.Fatal(err)
	}
	draining := netip.MustParseAddrPort("192.0.2.22:80")
	web := model.Frontend{Addr: netip.MustParseAddr("192.0.2.10"), Port: 80, Proto: model.TCP}
	speaker := &planningSpeaker{snapshot: plan.Snapshot{
		Health: plan.Health{Down: map[model.Target]bool{}},
		VIPs:   file.VIPs, Held: map[string]bool{"192.0.2.10": true},
		Previous: model.Serving(model.VirtualService{Frontend: web, Backends: []model.Backend{{Addr: draining, Weight: 1}}}),
	}}
	for _, checked := range speaker.VIPPlan("").Checked {
		speaker.snapshot.Down[checked.Target] = checked.Target.Check.Type == model.CheckHTTP
	}
	host := Host{
		Speaker: speaker, File: func() *Content { return file },
		OpenConnections: func(model.Frontend) (map[netip.AddrPort]int, error) { return map[netip.AddrPort]int{draining: 3}, nil },
	}
	backends, failing, err := host.backends(file.VIPs[0])
	var got []string
	for _, b := range backends {
		got = append(got, fmt.Sprintf("%d %s %s %d %d", b.Port, b.Backend, b.Health, b.Weight, b.OpenConnections))
	}
	want := []string{"80 192.0.2.20:80 up 1 0", "80 192.0.2.21:80 up 0 0", "80 192.0.2.22:80 removed 0 3", "81 192.0.2.20:80 down 1 0"}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Errorf("error %v, backends (-want +got):\n%s", err, diff)
	}
	if !strings.HasPrefix(failing, "all backends of port 81/TCP are failing") {
		t.Errorf("the problem is %q", failing)
	}
}

func TestOnlyAFailingHolderIsAProblem(t *testing.T) {
	dead := leaseless.Report{Failure: "check web fails"}
	reports := map[string]leaseless.Report{"lb1": dead, "lb2": {}}
	if got := describeFailingHolder("lb2", reports); got != "" {
		t.Errorf("with a failing standby: %s", got)
	}
	if got := describeFailingHolder("lb1", reports); !strings.Contains(got, "lb2 passes its checks") {
		t.Errorf("with a failing holder: %q", got)
	}
	reports["lb2"] = dead
	reports["lb1"] = leaseless.Report{Failure: "check web fails: connection refused"}
	server := lbyaml.HostCheck{Name: "web"}
	if got := judgeHolder("lb1", reports, []lbyaml.HostCheck{server}).Remedy(); strings.Contains(got, "listen") {
		t.Errorf("the remedy for a script is %q", got)
	}
	server.Probe.Target.Addr = netip.MustParseAddrPort("127.0.0.1:80")
	if got := judgeHolder("lb1", reports, []lbyaml.HostCheck{server}).Remedy(); !strings.Contains(got, "ip_nonlocal_bind") {
		t.Errorf("the remedy for a server is %q", got)
	}
	if got := describeFailingHolder("lb1", reports); !strings.HasPrefix(got, "no host passes") {
		t.Errorf("if all fail: %q", got)
	}
}

func TestOnlyFrontendsWithoutASchedulerGetAnother(t *testing.T) {
	file, err := parse("lb.yaml", []byte("hosts: [192.0.2.1]\ncontrolPlane: [192.0.2.10]\n"+
		"vips: [{address: 192.0.2.11, frontends: [{port: 80, backends: {kind: Nodes}}, {port: 81, scheduler: sh, backends: {kind: Nodes}}]}]"))
	if err != nil {
		t.Fatal(err)
	}
	file.ReplaceDefaultScheduler(func() v1alpha1.Scheduler { return "wrr" })
	if diff := cmp.Diff([]string{"sh", "wrr"}, file.Schedulers()); diff != "" {
		t.Error(diff)
	}
}
