package bench

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// Hosts of BenchmarkBalancer. Both load balancers have the same two servers.
const (
	nodeBalancer = "n1"
	nodeHAProxy  = "n2"
)

var balancedServers = []string{"n3", "router"}

// BenchmarkBalancer compares fairlead-lb with haproxy in TCP mode, the usual load balancer in front of
// API servers.
func BenchmarkBalancer(b *testing.B) {
	s, _ := connect(b)
	if _, err := exec.LookPath("haproxy"); err != nil {
		b.Skip("needs haproxy: run make bench")
	}
	c := &testbed{Scenario: s}
	var servers []string
	for _, host := range balancedServers {
		s.Serve(b, host, fmt.Sprintf("tcp:%d", portLines))
		servers = append(servers, s.HostAddress(b, host, true).String())
	}
	vip := netip.MustParseAddr("10.87.241.10")
	s.StartBalancerForTest(b, nodeBalancer, "/run/lb.yaml", fmt.Sprintf(`hosts: [%s]
vips:
- address: %s
  frontends:
  - port: %d
    backends: {addresses: [%s]}
    healthCheck: {type: TCP}
`, s.HostAddress(b, nodeBalancer, true), vip, portLines, strings.Join(servers, ", ")))
	proxy := s.HostAddress(b, nodeHAProxy, true)
	runHAProxy(b, s, nodeHAProxy, servers)
	c.add("haproxy", addressPair{proxy})
	c.add("fairlead-lb", addressPair{vip}, "haproxy")
	for _, path := range c.paths[ipv4] {
		_, err := s.Output(b.Context(), "client", "lab", "probe", "--until-answer", "--for", "60s",
			"tcp://"+netip.AddrPortFrom(path.addr, portLines).String())
		must(b, err)
	}
	measures := []measurement{
		{"conn/s", load.Connect, manyConnections, portLines, false},
		{"req/s", load.Request, manyConnections, portLines, false},
		{"", load.Request, 1, portLines, true},
	}
	c.compare(b, c.paths[ipv4], measures, scenario.EnvNumber(b, "FAIRLEAD_ROUNDS", defaultRounds))
}

// runHAProxy runs haproxy on a node until the end of the benchmark.
func runHAProxy(b *testing.B, s *scenario.Scenario, node string, servers []string) {
	b.Helper()
	config := fmt.Sprintf("defaults\n mode tcp\n timeout connect 5s\n timeout client 1m\n"+
		" timeout server 1m\nfrontend bench\n bind :%d\n default_backend bench\nbackend bench\n",
		portLines)
	for i, server := range servers {
		config += fmt.Sprintf(" server s%d %s:%d check\n", i, server, portLines)
	}
	signals, ended := make(chan os.Signal, 1), make(chan error, 1)
	go func() {
		stdio := cluster.Stdio{In: strings.NewReader(config), Signals: signals}
		ended <- s.Exec(context.Background(), node, stdio, "sh", "-c",
			"cat > /run/haproxy.cfg && exec haproxy -db -f /run/haproxy.cfg")
	}()
	b.Cleanup(func() {
		signals <- syscall.SIGTERM
		<-ended
	})
}
