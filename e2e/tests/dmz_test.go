package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// The DMZ is VLAN 89. Its gateway is the lab's router, and the nodes' own routes to the host far lead there by the LAN. Node n3
// has no address in the DMZ. All reverse path filters are strict.
const (
	dmzLink = `ip link add dmz link eth0 type vlan id 89; ip link set dmz up
sysctl -qw net.ipv4.conf.dmz.rp_filter=1 net.ipv4.conf.all.rp_filter=0 net.ipv6.conf.dmz.accept_dad=0
[ $1 = 3 ] || { ip address add 10.89.0.$1/24 dev dmz; ip address add fd89::$1/64 dev dmz nodad; }`
	// The gateway is a stateful firewall, and admits the addresses of the DMZ only from there.
	dmzFirewall = `nft -f - <<END
table inet dmz {
	chain forward {
		type filter hook forward priority 0;
		ct state invalid drop
		iifname != dmz ip saddr { 10.89.0.0/24, 198.51.100.0/24 } drop
		iifname != dmz ip6 saddr { fd89::/64, fd51::/64 } drop
	}
}
END`
)

var dmzGateways = []v1alpha1.GatewayAddress{"10.89.0.254/24", "fd89::254/64"}

// buildDMZ connects the router and the nodes with the DMZ.
func buildDMZ(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	runWithCleanup(t, s, dmzLink, "ip link delete dmz", append([]string{"router"}, everyNode...)...)
	runShellWithCleanup(t, s, "router", dmzFirewall, "nft delete table inet dmz")
}

// dmzPool creates a pool with addresses of the DMZ.
func dmzPool(t *testing.T, s *scenario.Scenario, change ...func(*v1alpha1.VIPPoolSpec)) {
	t.Helper()
	s.NamedPool(t, "dmz", func(pool *v1alpha1.VIPPool) {
		pool.Spec.Interfaces = []string{"dmz"}
		pool.Spec.Priority = 2
		pool.Spec.AllowServiceProxy = true
		for _, apply := range change {
			apply(&pool.Spec)
		}
	}, "10.89.0.16/28", "fd89::1:0/124")
}

func throughDMZ(spec *v1alpha1.VIPPoolSpec) { spec.Gateways = dmzGateways }

// cutDMZ drops all that a node sends into the DMZ, until the end of the test.
func cutDMZ(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	runShellWithCleanup(t, s, node, "tc qdisc add dev dmz root netem loss 100%", "tc qdisc delete dev dmz root")
}

// whilePoweredOff switches a node off during a check, and then brings it back into the cluster and the DMZ.
func whilePoweredOff(t *testing.T, s *scenario.Scenario, node string, check func()) {
	t.Helper()
	_, noDMZ := s.Output(t.Context(), node, "ip", "link", "show", "dmz")
	must(t, s.Fault(t.Context(), cluster.PowerOff, node))
	defer func() {
		ctx := withTimeout(context.Background(), t)
		must(t, s.Fault(ctx, cluster.PowerOn, node))
		if noDMZ == nil {
			_, err := s.Output(ctx, node, "sh", "-ec", dmzLink, "sh", node[1:])
			must(t, err)
		}
		must(t, scenario.Until(ctx, func() error { return s.CheckBooted(ctx, node) }))
	}()
	check()
}

// serverReply is the answer of a server of the lab: its name, and the source IP that it has seen.
type serverReply struct{ server, client string }

// sendHTTPRequests sends some requests to each URL at the same time, each on its own connection. All must be answered.
func sendHTTPRequests(ctx context.Context, s *scenario.Scenario, host string, count int, urls ...string) (replies []serverReply, err error) {
	command := []string{"curl", "-sg", "-m", "3", "-Z", "--parallel-immediate", "-H", "Connection: close"}
	for _, url := range urls {
		command = append(command, slices.Repeat([]string{url}, count)...)
	}
	out, err := s.Output(ctx, host, command...)
	for line := range strings.Lines(out) {
		if words := strings.Fields(line); len(words) == 2 {
			replies = append(replies, serverReply{words[0], words[1]})
		}
	}
	if len(replies) != count*len(urls) {
		return replies, fmt.Errorf("%s got %d of %d answers from %v: %w", host, len(replies), count*len(urls), urls, err)
	}
	return replies, nil
}

// waitForAllAnswers waits until a host gets an answer to each of eight requests to each address.
func waitForAllAnswers(t *testing.T, s *scenario.Scenario, host string, addresses ...netip.Addr) (replies []serverReply) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() (err error) {
		replies, err = sendHTTPRequests(ctx, s, host, 8, scenario.URLs(addresses)...)
		return err
	}))
	return replies
}

// serviceWithPods creates a Service with a pod on each of some nodes. The pods listen on port 8080 and on further ports.
func serviceWithPods(
	t *testing.T, s *scenario.Scenario, name string, nodes, listen []string, change ...func(*corev1.Service),
) []netip.Addr {
	t.Helper()
	for i, node := range nodes {
		_, err := s.AddPod(t.Context(), cluster.Pod{
			Name: fmt.Sprintf("%s-%d", name, i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": name}, Listen: append([]string{"http:8080"}, listen...),
		})
		must(t, err)
	}
	return exposePods(t, s, scenario.Service(name, change...), familyCount(t, s), len(nodes))
}

// moveTogether makes a node the holder of some VIPs.
func moveTogether(t *testing.T, s *scenario.Scenario, node string, addresses ...netip.Addr) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, addr := range addresses {
		must(t, scenario.Until(ctx, func() error { return s.MoveTo(ctx, addr, node) }))
	}
	for _, addr := range addresses {
		moveTo(t, s, addr, node)
	}
}
