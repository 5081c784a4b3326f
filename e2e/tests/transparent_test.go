package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// withTransparent makes the pods of a pool's Services see their clients.
func withTransparent(spec *v1alpha1.VIPPoolSpec) { spec.Forwarding = v1alpha1.ForwardTransparent }

// skipIfIsolated skips a test of what only a host datapath can do.
func skipIfIsolated(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	if isIsolated(t, s) {
		t.Skip("an isolated datapath only masquerades: see TestUnsupportedForwardingIsMasqueraded")
	}
}

// waitUntilClientSeen sends requests from a host until some servers in a row, at least one of each
// pod, saw the host's own address.
func waitUntilClientSeen(
	t *testing.T, s *scenario.Scenario, host string, addr netip.Addr, pods int,
) {
	t.Helper()
	own := s.HostAddress(t, host, addr.Is4()).String()
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		s.WaitForAnswer(t, host, addr, 80)
		servers, clients, err := sendRequests(t.Context(), s, host, addr, 12*pods)
		delete(clients, own)
		if err != nil || len(clients) > 0 {
			return errors.Join(err,
				fmt.Errorf("VIP %s asked by %s: pods saw the client as %v, want %s", addr, host, clients, own))
		}
		if len(servers) < pods {
			return fmt.Errorf("requests to VIP %s from %s were answered by %v, not by %d pods", addr,
				host, servers, pods)
		}
		return nil
	}))
}

func TestPodsSeeTheirClients(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent)
	nodes := []string{"n1", "n2", "n3"}
	for _, node := range nodes {
		// Many distributions check whether the way back to a sender is the way that its packet took.
		filter := func(ctx context.Context, value string) {
			must(t, s.Exec(ctx, node, cluster.Stdio{}, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter="+value,
				"net.ipv4.conf.eth0.rp_filter="+value))
		}
		filter(ctx, "1")
		t.Cleanup(func() { filter(context.Background(), "0") })
	}
	for _, addr := range webService(t, s, "sees", nodes...) {
		for _, host := range []string{"client", "far"} {
			waitUntilClientSeen(t, s, host, addr, len(nodes))
			upload := fmt.Sprintf("head -c 2000000 /dev/zero | curl -sS --max-time 20 --data-binary @- %s",
				scenario.URL(addr, 80))
			// The upload has packets of full size.
			if out, err := s.Output(ctx, host, "sh", "-c", upload); err != nil {
				t.Errorf("VIP %s: %s cannot send 2 MB: %v %s", addr, host, err, out)
			}
		}
		// Nodes and pods reach the VIP, too, and a pod may reach itself.
		for _, host := range []string{"n1", "n2", "n3", "sees-1", "sees-2", "sees-3"} {
			if _, _, err := sendRequests(ctx, s, host, addr, 12); err != nil {
				t.Errorf("VIP %s is not answered on %s: %v", addr, host, err)
			}
		}
	}
}

// echoService creates a Service at port 9000 with a pod on each of the nodes. The pods answer each
// line, and listen on another port.
func echoService(
	t *testing.T, s *scenario.Scenario, name string, forwarding v1alpha1.Forwarding, nodes ...string,
) []netip.Addr {
	t.Helper()
	for i, node := range nodes {
		addEchoPod(t, s, name, i+1, node)
	}
	return exposePods(t, s, scenario.Service(name, func(svc *corev1.Service) {
		svc.Annotations = map[string]string{viprequest.AnnotationForwarding: string(forwarding)}
		svc.Spec.Ports = []corev1.ServicePort{
			{Name: "lines", Port: 9000, TargetPort: intstr.FromInt32(9001)},
		}
	}), familyCount(t, s), len(nodes))
}

func addEchoPod(t *testing.T, s *scenario.Scenario, name string, number int, node string) {
	t.Helper()
	_, err := s.AddPod(t.Context(), cluster.Pod{
		Name: fmt.Sprintf("%s-%d", name, number), Namespace: scenario.Namespace, Node: node,
		Labels: map[string]string{"app": name}, Listen: []string{"tcp:9001"},
	})
	must(t, err)
}

// TestConnectionsToPodsOutliveTheirHolder takes the power from the holder of VIPs.
// Connections to pods of other nodes must go on.
func TestConnectionsToPodsOutliveTheirHolder(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t)
	addresses := echoService(t, s, "lives", v1alpha1.ForwardTransparent, "n1", "n2", "n3")
	for _, addr := range addresses {
		waitForListener(t, s, addr)
		open := map[*connection]string{}
		for i := range 12 {
			client := []string{"client", "far"}[i%2]
			// Until a tunnel has passed its trial, connections are masqueraded and end with their holder.
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				c, server := openConnection(t, s, client, addr, 9000)
				if own := s.HostAddress(t, client, addr.Is4()); !scenario.ContainsAddress(c.replies.Text(), own) {
					return fmt.Errorf("VIP %s answers %q, and the client is %s", addr, c.replies.Text(), own)
				}
				open[c] = server
				return nil
			}))
		}
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		must(t, s.Fault(ctx, cluster.PowerOff, holder))
		_, err = s.Holder(withTimeout(ctx, t), addr, holder)
		lost := "lives-" + strings.TrimPrefix(holder, "n")
		for c, server := range open {
			if err != nil || server == lost {
				continue
			}
			if answer, err := c.request(); err != nil || answer != server {
				t.Errorf("VIP %s: a connection to %s is answered by %q, error %v", addr, server, answer, err)
			}
		}
		must(t, s.Fault(context.WithoutCancel(ctx), cluster.PowerOn, holder))
		must(t, err)
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			return s.CheckBooted(ctx, holder)
		}))
	}
}

// TestPodsSeeTheirClientsByEveryProtocol also moves the VIPs. The pods must stay the same.
func TestPodsSeeTheirClientsByEveryProtocol(t *testing.T) {
	s, _ := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent)
	for _, addr := range allProtocolsService(t, s, "every", "n1", "n2", "n3") {
		waitUntilClientSeen(t, s, "client", addr, 3)
		own := s.HostAddress(t, "client", addr.Is4()).String()
		open := map[*connection]string{}
		for _, p := range protocolPorts[1:] {
			for range 6 {
				c, server := openConnectionFrom(t, s, "client", p.scheme, 0,
					netip.AddrPortFrom(addr, uint16(p.port)))
				open[c] = server
				if c.replies.Text() != server+" "+own {
					t.Errorf("VIP %s: %s answers %q by %s, want %s", addr, server, c.replies.Text(),
						p.scheme, own)
				}
			}
		}
		for range 2 {
			moveAway(t, s, addr)
			for c, server := range open {
				if answer := c.mustRequest(); answer != server {
					t.Errorf("VIP %s: %s continues a connection to %s", addr, answer, server)
				}
			}
		}
	}
}

// TestLargeTransfersToPodsDoNotStall sends and receives packets of full size, first where nobody
// gets ICMP errors, then through a router to a network with smaller packets.
func TestLargeTransfersToPodsDoNotStall(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent)
	for i, node := range []string{"n1", "n2", "n3"} {
		_, err := s.AddPod(ctx, cluster.Pod{
			Name: fmt.Sprintf("large-%d", i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": "large"}, Listen: []string{"http:8080", "chargen:9001"},
		})
		must(t, err)
	}
	addresses := exposePods(t, s, scenario.Service("large", func(svc *corev1.Service) {
		svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{
			Name: "stream", Port: 9000, TargetPort: intstr.FromInt32(9001),
		})
	}), familyCount(t, s), 3)
	transfer := func(host string, addr netip.Addr) {
		t.Helper()
		for range 4 {
			for _, command := range []string{
				"head -c 3000000 /dev/zero | curl -sS --max-time 30 --data-binary @- " + scenario.URL(addr, 80),
				fmt.Sprintf("timeout 30 head -c 3000000 < /dev/tcp/%s/9000 | wc -c | grep -x 3000000", addr),
			} {
				if out, err := s.Output(ctx, host, "bash", "-c", command); err != nil {
					t.Errorf("%s: %s: %v %s", host, command, err, out)
				}
			}
		}
	}
	must(t, s.Exec(ctx, "client", cluster.Stdio{}, "sh", "-c", "nft add table inet deaf; "+
		"nft 'add chain inet deaf in { type filter hook input priority 0; }'; "+
		"nft add rule inet deaf in icmp type destination-unreachable drop; "+
		"nft add rule inet deaf in icmpv6 type packet-too-big drop"))
	t.Cleanup(func() {
		must(t, s.Exec(context.Background(), "client", cluster.Stdio{}, "nft", "delete", "table", "inet", "deaf"))
	})
	for _, addr := range addresses {
		waitUntilClientSeen(t, s, "client", addr, 3)
		transfer("client", addr)
	}
	for _, addr := range addresses {
		far := s.HostAddress(t, "far", addr.Is4()).String()
		must(t, s.Exec(ctx, "router", cluster.Stdio{}, "ip", "route", "add", far, "dev", "eth1", "mtu",
			"lock", "1300"))
		t.Cleanup(func() {
			must(t, s.Exec(context.Background(), "router", cluster.Stdio{}, "ip", "route", "del", far,
				"dev", "eth1"))
		})
	}
	for _, addr := range addresses {
		transfer("far", addr)
	}
}

// disruption is what happens to the holder of VIPs, and how to repair it.
type disruption struct {
	name             string
	inject, repair   func(context.Context, string) error
	maxBrokenPercent int // percent of the connections that may break; a busy machine may lose one
}

// TestOnlyConnectionsOfLostPodsBreak prints how many established connections break beside
// masquerading. It takes minutes; TestConnectionsToPodsOutliveTheirHolder tests the same always.
func TestOnlyConnectionsOfLostPodsBreak(t *testing.T) {
	skipUnlessQuiet(t)
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t)
	addresses := map[v1alpha1.Forwarding]netip.Addr{}
	for _, way := range []v1alpha1.Forwarding{
		v1alpha1.ForwardMasquerade, v1alpha1.ForwardTransparent,
	} {
		addresses[way] = echoService(t, s, strings.ToLower(string(way)), way, "n1", "n2", "n3")[0]
	}
	fault := func(kind cluster.FaultKind) func(context.Context, string) error {
		return func(ctx context.Context, node string) error { return s.Fault(ctx, kind, node) }
	}
	drain := func(ctx context.Context, node string) error { return s.SetMaintenance(ctx, node, true) }
	undrain := func(ctx context.Context, node string) error { return s.SetMaintenance(ctx, node, false) }
	for _, event := range []disruption{
		{"drained", drain, undrain, 5},
		{"speaker killed", fault(cluster.KillSpeaker), fault(cluster.StartSpeaker), 5},
		{"speaker frozen", fault(cluster.FreezeSpeaker), fault(cluster.ThawSpeaker), 5},
		{"power lost", fault(cluster.PowerOff), fault(cluster.PowerOn), 60},
		{"pod added and drained", func(ctx context.Context, node string) error {
			for way, addr := range addresses {
				name := strings.ToLower(string(way))
				addEchoPod(t, s, name, 4, "n2")
				t.Cleanup(func() { must(t, s.DeletePod(context.Background(), name+"-4")) })
				waitForBackends(t, s, addr, "4/4")
			}
			return drain(ctx, node)
		}, undrain, 40}, // the scheduler gives a quarter to the new pod
	} {
		t.Run(event.name, func(t *testing.T) { countBroken(ctx, t, s, addresses, event) })
	}
}

// countBroken opens connections to the VIPs on one node, and counts those that a disruption breaks.
func countBroken(
	ctx context.Context, t *testing.T, s *scenario.Scenario,
	addresses map[v1alpha1.Forwarding]netip.Addr, event disruption,
) {
	t.Helper()
	const connections = 90
	node, err := s.Holder(withTimeout(ctx, t), addresses[v1alpha1.ForwardMasquerade], "")
	must(t, err)
	held := map[v1alpha1.Forwarding]func() load.Result{}
	for way, addr := range addresses {
		moveTo(t, s, addr, node)
		waitForListener(t, s, addr)
		held[way] = holdConnections(t, s, addr, connections, time.Minute)
	}
	must(t, event.inject(ctx, node))
	for _, addr := range addresses {
		_, err := s.Holder(withTimeout(ctx, t), addr, node)
		must(t, err)
	}
	time.Sleep(3 * time.Second) // each connection sends a line every second
	broken := map[v1alpha1.Forwarding]int{}
	for way, end := range held {
		broken[way] = end().Failed
	}
	must(t, event.repair(ctx, node))
	must(t, scenario.Until(withTimeout(ctx, t), func() error { return s.CheckHeartbeat(ctx, node) }))
	transparent := broken[v1alpha1.ForwardTransparent]
	t.Logf("of %d connections each, %d broke with Masquerade and %d with Transparent", connections,
		broken[v1alpha1.ForwardMasquerade], transparent)
	if transparent > connections*event.maxBrokenPercent/100 {
		t.Errorf("%d connections broke, want at most %d %%", transparent, event.maxBrokenPercent)
	}
}
