package tests

import (
	"fmt"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// TestTheHostsAreTheirOwnServers reaches servers on both hosts by DSR, and lets two plain VIPs follow a server.
func TestTheHostsAreTheirOwnServers(t *testing.T) {
	s, _ := connect(t)
	const file = `hosts: ["10.87.0.1,fd87::1", "10.87.0.2,fd87::2"]
vips:
- {address: 10.87.120.31/16, preempt: true, hostChecks: [{port: 8091, timeoutSeconds: 10}]}
- {address: "fd87::120:31/64", movesWith: 10.87.120.31}
- address: 10.87.120.32
  frontends: &dsr
  - {port: 8091, forwarding: Direct, backends: {kind: Nodes}}
  - {port: 8092, forwarding: Tunnel, backends: {kind: Nodes}}
- {address: "fd87::120:32", frontends: *dsr}
`
	hosts := []string{"n1", "n2"}
	servers := map[string]*scenario.HostServer{}
	for _, host := range hosts {
		servers[host] = s.Serve(t, host, "http:8091", "http:8092")
		s.StartBalancerForTest(t, host, "/run/lb.yaml", file)
	}
	for _, vip := range []string{"10.87.120.32", "[fd87::120:32]"} {
		waitForServers(t, s, "client", "http://"+vip+":8091", hosts...)
		waitForServers(t, s, "client", "http://"+vip+":8092", hosts...)
	}
	for _, host := range hosts {
		waitForServers(t, s, "client", "http://10.87.120.31:8091", host)
		waitForServers(t, s, "client", "http://[fd87::120:31]:8091", host)
		servers[host].Stop()
	}
	waitForBalancedVIP(t, s, "n1", "10.87.120.31", "holder n2 and failed checks on all hosts", func(vip standalone.VIPStatus) bool {
		return vip.Holder == "n2" && allHostsFail(vip)
	})
}

// A host whose carrier has returned must hear a peer for 2 s. A VIP that it takes earlier counts as taken without a link, and goes
// back to the other holder (pkg/election/leaseless/carrier.go).
const linkTrustDelay = 4 * time.Second

// TestAReleasedHostWorksBesideANewOne moves a VIP between both in each direction, by command and by a fault.
func TestAReleasedHostWorksBesideANewOne(t *testing.T) {
	released := os.Getenv("FAIRLEAD_RELEASED_LB")
	if released == "" {
		t.Skip("needs the program of a release: run make test-upgrade-lb")
	}
	s, ctx := connect(t)
	vip, hosts := netip.MustParseAddr("10.87.120.33"), []string{"n1", "n2"}
	other := map[string]string{"n1": "n2", "n2": "n1"}
	s.Serve(t, "n3", "http:8081")
	run := func(host, program string) (stop func()) {
		return s.RunInBackground(t, host, fmt.Sprintf(lbFile, vip), "cat > /run/lb.yaml && exec "+program+" --config /run/lb.yaml")
	}
	expect := func(holder string, among ...string) {
		t.Helper()
		waitForVIP(t, s, vip, holder, among)
		s.WaitForAnswer(t, "client", vip, 80)
	}
	stopReleased := run("n1", released)
	expect("n1", "n1")
	run("n2", "fairlead-lb")
	for _, host := range hosts {
		waitUntilPeersSeen(t, s, host)
		waitForSuccess(t, s, host, "fairlead-lb move "+vip.String())
		expect(other[host], hosts...)
	}
	for _, host := range hosts {
		must(t, s.Fault(ctx, cluster.CutCarrier, host))
		expect(other[host], other[host])
		must(t, s.Fault(ctx, cluster.Heal, host))
		waitForReportedHolder(t, s, host, vip, other[host])
		expect(other[host], hosts...)
		time.Sleep(linkTrustDelay)
	}
	stopReleased()
	run("n1", "fairlead-lb")
	waitForReportedHolder(t, s, "n1", vip, "n2")
	expect("n2", hosts...)
}
