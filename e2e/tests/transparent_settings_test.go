package tests

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// TestPodsThatSeeClientsKeepTheSettingsOfTheirPool has a pod on each node, with other numbers for the
// same named ports.
func TestPodsThatSeeClientsKeepTheSettingsOfTheirPool(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	pool := s.TemporaryPool(t, withTransparent, func(spec *v1alpha1.VIPPoolSpec) {
		spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendPods, MaxConnections: 2}
		spec.HealthCheck = &v1alpha1.HealthCheck{Type: v1alpha1.CheckTCP, IntervalSeconds: 1}
	})
	for i, node := range everyNode {
		_, err := s.AddPod(ctx, cluster.Pod{
			Name: fmt.Sprintf("settled-%d", i+1), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": "settled"},
			Listen: []string{fmt.Sprintf("http:%d", 8081+i), fmt.Sprintf("tcp:%d", 9001+i)},
		})
		must(t, err)
	}
	addr := exposePods(t, s, scenario.Service("settled", func(svc *corev1.Service) {
		scenario.IPv4Only(svc)
		svc.Spec.Ports = []corev1.ServicePort{
			{Name: "web", Port: 80, TargetPort: intstr.FromString("http")},
			{Name: "lines", Port: 9000, TargetPort: intstr.FromString("tcp")},
		}
		svc.Spec.LoadBalancerSourceRanges = []string{"10.87.0.0/16"} // without far
	}), 1, len(everyNode))[0]
	waitUntilServed(t, s, addr, "6/6")
	holder, err := s.Holder(ctx, addr, "")
	must(t, err)
	awaitTunnels(t, s, holder, 2, addr) // a backend that changes from masquerading to a tunnel counts from 0 again
	open, to := map[string]int{}, netip.AddrPortFrom(addr, 9000)
	_, server, err := tryConnection(t, s, "client", "tcp", 0, to)
	for ; err == nil && open[server] < 9; _, server, err = tryConnection(t, s, "client", "tcp", 0, to) {
		open[server]++
	}
	if want := map[string]int{"settled-1": 2, "settled-2": 2, "settled-3": 2}; !maps.Equal(open, want) {
		t.Errorf("open connections %v, want %v; then: %v", open, want, err)
	}
	_, err = s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, pool, types.MergePatchType,
		[]byte(`{"spec":{"backends":null}}`), metav1.PatchOptions{})
	must(t, err)
	waitUntilClientSeen(t, s, "client", addr, 3)
	if out, err := s.Output(ctx, "far", "curl", "-s", "--max-time", "1", scenario.URL(addr, 80)); err == nil {
		t.Errorf("a client outside of the source ranges got %q", out)
	}
	must(t, s.Exec(ctx, "settled-2", cluster.Stdio{}, "sh", "-c", "nft add table inet closed; "+
		"nft 'add chain inet closed in { type filter hook input priority 0; }'; "+
		"nft add rule inet closed in tcp dport 8082 tcp flags syn reject with tcp reset"))
	waitForBackends(t, s, addr, "5/6")
	waitForServers(t, s, "client", scenario.URL(addr, 80), "settled-1", "settled-3") // the status may change before the kernel
	if servers := answeringServers(t, s, "client", addr); len(servers) != 2 || servers["settled-2"] {
		t.Errorf("%v answer, although settled-2 fails its health check", servers)
	}
}

// TestPodsSeeClientsWithAffinityAndLocalPolicy has Node objects without IPv6 addresses. The nodes have
// some, and their speakers know.
func TestPodsSeeClientsWithAffinityAndLocalPolicy(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent)
	for _, node := range everyNode {
		hideIPv6(t, s, node)
	}
	must(t, s.AddWebPods(ctx, "sticky", everyNode...))
	must(t, s.AddWebPods(ctx, "near", "n1", "n2"))
	addr := exposePods(t, s, scenario.Service("sticky", func(svc *corev1.Service) {
		scenario.IPv4Only(svc)
		svc.Spec.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol}
		svc.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
	}), 1, 3)[0]
	waitUntilClientSeen(t, s, "client", addr, 1)
	before := answeringServers(t, s, "client", addr)
	moveAway(t, s, addr)
	after := answeringServers(t, s, "client", addr)
	if len(before) != 1 || !maps.Equal(after, before) {
		t.Errorf("VIP %s is answered by %v, and after a move by %v", addr, before, after)
	}
	addr = exposePods(t, s, scenario.Service("near", func(svc *corev1.Service) {
		scenario.IPv4Only(svc)
		svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	}), 1, 2)[0]
	wantLocal(t, s, addr, map[string]string{"n1": "near-1", "n2": "near-2"})
}

// hideIPv6 removes the IPv6 addresses from a Node object until the end of the test.
func hideIPv6(t *testing.T, s *scenario.Scenario, name string) {
	t.Helper()
	nodes := s.Core.CoreV1().Nodes()
	node, err := nodes.Get(t.Context(), name, metav1.GetOptions{})
	must(t, err)
	update := func(addresses []corev1.NodeAddress) {
		node, err := nodes.Get(context.Background(), name, metav1.GetOptions{})
		must(t, err)
		node.Status.Addresses = addresses
		node.ResourceVersion = "" // no conflict with the writes of controllers
		_, err = nodes.UpdateStatus(context.Background(), node, metav1.UpdateOptions{})
		must(t, err)
	}
	update(slices.DeleteFunc(slices.Clone(node.Status.Addresses), func(a corev1.NodeAddress) bool {
		return strings.Contains(a.Address, ":")
	}))
	t.Cleanup(func() { update(node.Status.Addresses) })
}

// TestANodeWithoutTunnelsMasquerades takes the devices from n3 that the modules ipip and ip6_tunnel
// make. The holder then masquerades connections to the pod of n3, until the devices are back.
func TestANodeWithoutTunnelsMasquerades(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, withTransparent, scenario.OnNodes("n1"))
	devices := func(ctx context.Context, change string) {
		must(t, s.Exec(ctx, "n3", cluster.Stdio{}, "sh", "-ec", "for d in tunl0 ip6tnl0; do "+change+"; done"))
	}
	devices(ctx, "ip link set $d down; ip link set $d name no-$d")
	restore := sync.OnceFunc(func() { devices(context.Background(), "ip link set no-$d name $d") })
	t.Cleanup(restore)
	addr := webService(t, s, "untunnelled", "n1", "n3")[0]
	const remedy = "modprobe ipip"
	waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonFailed, "n3", remedy)
	waitUntilMasqueraded(t, addr, "n3")
	waitForWhyText(t, addr.String(), remedy)
	seen := map[string]bool{}
	for range 24 {
		seen[s.WaitForAnswer(t, "client", addr, 80)] = true
	}
	want := map[string]bool{
		"untunnelled-1 " + s.HostAddress(t, "client", true).String(): true,
		"untunnelled-2 " + s.HostAddress(t, "n1", true).String():     true,
	}
	if !maps.Equal(seen, want) {
		t.Errorf("VIP %s answers %v, want %v", addr, seen, want)
	}
	restore()
	waitUntilClientSeen(t, s, "client", addr, 2)
}
