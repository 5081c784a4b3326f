package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// The tests named TestNeighbour… run beside real programs: see make test-lab NAME=neighbours.

// nodesWith returns the nodes that have a neighbour. It skips the test if there is none.
func nodesWith(t *testing.T, s *scenario.Scenario, flag string, has func(cluster.Host) bool) []cluster.Host {
	t.Helper()
	hosts, err := s.Hosts(t.Context())
	must(t, err)
	hosts = slices.DeleteFunc(hosts, func(host cluster.Host) bool { return !has(host) })
	if len(hosts) == 0 {
		t.Skipf("needs a lab with %s: run make test-lab NAME=neighbours", flag)
	}
	return hosts
}

func hasFlannel(host cluster.Host) bool {
	return host.Plugin == cluster.Flannel || host.Plugin == cluster.K3s
}

// The Services of a site, named after the way of their packets.
const (
	masqueradeService  = "masquerade"
	localService       = "local"
	transparentService = "transparent"
)

// site is one pod on each node, and several Services for these pods.
type site struct {
	*scenario.Scenario
	nodes []string
	vips  map[string][]netip.Addr // by Service
}

func sitePod(node string) string { return "site-" + node }

// newSite creates the pods and a Service for each way. An isolated datapath has no Transparent.
func newSite(t *testing.T, s *scenario.Scenario, ways ...string) *site {
	t.Helper()
	nodes, err := s.Nodes(t.Context())
	must(t, err)
	w := &site{Scenario: s, nodes: nodes, vips: map[string][]netip.Addr{}}
	for _, node := range nodes {
		_, err := s.AddPod(t.Context(), cluster.Pod{
			Name: sitePod(node), Namespace: scenario.Namespace, Node: node,
			Labels: map[string]string{"app": "site"},
			Listen: []string{"http:8080", "chargen:9000", "tcp:9001", "udp:9001", "udp:9002", "udp:9003"},
		})
		must(t, err)
		t.Cleanup(func() { must(t, s.DeletePod(context.Background(), sitePod(node))) })
	}
	changes := map[string]func(*corev1.Service){
		masqueradeService:  func(*corev1.Service) {},
		localService:       onlyLocalPods,
		transparentService: annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardTransparent)),
	}
	for _, way := range ways {
		if way != transparentService || !isIsolated(t, s) {
			w.vips[way] = w.expose(t, way, changes[way])
		}
	}
	return w
}

// expose creates a Service for the pods, and returns its addresses.
func (w *site) expose(t *testing.T, name string, changes ...func(*corev1.Service)) []netip.Addr {
	t.Helper()
	return exposePods(t, w.Scenario, siteService(name, changes...), familyCount(t, w.Scenario), 0)
}

func siteService(name string, changes ...func(*corev1.Service)) *corev1.Service {
	service := scenario.Service(name, changes...)
	service.Spec.Selector = map[string]string{"app": "site"}
	service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{Name: "stream", Port: 9000},
		corev1.ServicePort{Name: "lines", Port: 9001})
	return service
}

// moveTo makes a node the holder of all VIPs.
func (w *site) moveTo(t *testing.T, node string) {
	t.Helper()
	addresses := slices.Concat(slices.Collect(maps.Values(w.vips))...)
	for _, addr := range addresses {
		must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
			return w.MoveTo(t.Context(), addr, node)
		}))
	}
	for _, addr := range addresses {
		awaitHolder(t, w.Scenario, addr, node)
	}
}

// podsBehind returns the pods that serve a Service while a node holds its VIPs.
func (w *site) podsBehind(way, holder string) (pods []string) {
	for _, node := range w.nodes {
		if way != localService || node == holder {
			pods = append(pods, sitePod(node))
		}
	}
	return pods
}

// waitForAllPods waits until every VIP serves clients from all of its pods. Pods must see the client, except
// with Masquerade.
func (w *site) waitForAllPods(t *testing.T, holder string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for way, addresses := range w.vips {
		for _, addr := range addresses {
			for _, host := range []string{"client", "far"} {
				own := w.HostAddress(t, host, addr.Is4()).String()
				must(t, scenario.Until(ctx, func() error {
					servers, clients, err := sendRequests(ctx, w.Scenario, host, addr, 18)
					got, want := slices.Sorted(maps.Keys(servers)), w.podsBehind(way, holder)
					seen := clients[own] && len(clients) == 1
					if err != nil || !slices.Equal(got, want) || way != masqueradeService && !seen {
						return errors.Join(err, fmt.Errorf("%s VIP %s on %s: pods %v saw %s as %v, want pods %v",
							way, addr, holder, got, host, clients, want))
					}
					return nil
				}))
			}
		}
	}
}

// wantPodsConnected waits until every pod reaches every pod, with its own address.
func (w *site) wantPodsConnected(t *testing.T) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, from := range w.nodes {
		command, want := []string{"curl", "-sS", "--fail-early", "--max-time", "5"}, ""
		for _, to := range w.nodes {
			for _, family := range w.vips[masqueradeService] {
				command = append(command, scenario.URL(w.HostAddress(t, sitePod(to), family.Is4()), 8080))
				want += fmt.Sprintln(sitePod(to), w.HostAddress(t, sitePod(from), family.Is4()))
			}
		}
		must(t, scenario.Until(ctx, func() error {
			got, err := w.Output(ctx, sitePod(from), command...)
			if err == nil && got+"\n" != want {
				err = fmt.Errorf("%s got the answers\n%s\nwant\n%s", sitePod(from), got, want)
			}
			return err
		}))
	}
}

// runSpeaker runs a command of fairlead-speaker on a node.
func runSpeaker(t *testing.T, s *scenario.Scenario, node, command string) string {
	t.Helper()
	program, err := filepath.Abs("../../bin/fairlead-speaker")
	must(t, err)
	out, err := s.Output(withTimeout(t.Context(), t), node, program, command)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// cleanNode removes Fairlead from a node. The speaker starts again at the end of the test.
func cleanNode(t *testing.T, s *scenario.Scenario, node string) {
	t.Helper()
	must(t, s.Fault(t.Context(), cluster.KillSpeaker, node))
	t.Cleanup(func() { must(t, s.Fault(context.Background(), cluster.StartSpeaker, node)) })
	runSpeaker(t, s, node, "cleanup")
}

func TestNeighbourFlannel(t *testing.T) {
	s, ctx := connect(t)
	nodesWith(t, s, "--plugin flannel", hasFlannel)
	s.TemporaryPool(t)
	w := newSite(t, s, masqueradeService, localService, transparentService)
	w.moveTo(t, "n1")
	t.Run("clients get answers", func(t *testing.T) { w.waitForAllPods(t, "n1") })
	t.Run("nodes and pods get answers", func(t *testing.T) {
		for way, addresses := range w.vips {
			for _, addr := range addresses {
				for _, host := range []string{"n1", "n2", sitePod("n1"), sitePod("n2")} {
					s.WaitForAnswer(t, host, addr, 80)
					if _, _, err := sendRequests(ctx, s, host, addr, 12); err != nil {
						t.Errorf("%s VIP %s on n1 is not answered on %s: %v", way, addr, host, err)
					}
				}
			}
		}
	})
	t.Run("large transfers pass", func(t *testing.T) {
		for way, addresses := range w.vips {
			for _, addr := range addresses {
				w.transfer(t, way, addr)
			}
		}
	})
	t.Run("K3s judges VIPs like NodePorts", w.wantPoliciesEnforced)
	t.Run("pods reach each other", w.wantPodsConnected)
	t.Run("pods reach each other after cleanup", func(t *testing.T) {
		for _, node := range w.nodes {
			cleanNode(t, s, node)
		}
		w.wantPodsConnected(t)
	})
}

// transferScript sends 300 kB in lines, and reads as much from the pods' streams. A pod answers each line
// with its name, so the script prints a name only if the pod has got the last line, too.
const transferScript = `set -e
for i in $(seq $1); do
	exec 3<>/dev/tcp/$0/9001
	yes "$(printf %060000d 0)" | head -n 5 >&3
	head -n 6 <&3 | tail -n +6
	test "$(head -c 300000 </dev/tcp/$0/9000 | wc -c)" = 300000
done`

// transfer sends and receives packets of full size, until each pod behind a VIP has got an upload.
func (w *site) transfer(t *testing.T, way string, addr netip.Addr) {
	t.Helper()
	const rounds = 3
	ctx, missing := withTimeout(t.Context(), t), w.podsBehind(way, "n1")
	for len(missing) > 0 {
		out, err := w.Output(ctx, "client", "timeout", "60", "bash", "-c", transferScript, addr.String(),
			strconv.Itoa(rounds))
		if err != nil || strings.Count(out, "site-") != rounds {
			t.Fatalf("%s VIP %s: transfers fail, and %v have had none: %v\n%s", way, addr, missing, err, out)
		}
		missing = slices.DeleteFunc(missing, func(pod string) bool { return strings.Contains(out, pod+" ") })
	}
}

// TestNeighbourFlannelStartsAgain starts flannel on a node that has VIPs of every kind. flannel looks for
// the node's address at each start. Then the node boots.
func TestNeighbourFlannelStartsAgain(t *testing.T) {
	s, ctx := connect(t)
	plugin := nodesWith(t, s, "--plugin flannel", hasFlannel)[0].Plugin + "-n1"
	s.TemporaryPool(t)
	w := newSite(t, s, masqueradeService, localService, transparentService)
	w.moveTo(t, "n1")
	w.waitForAllPods(t, "n1")

	processes, err := s.Processes(ctx)
	must(t, err)
	pid := processes[slices.IndexFunc(processes, func(p cluster.Process) bool { return p.Name == plugin })].PID
	// flannel writes the subnet file after it has published the address.
	must(t, s.Exec(withTimeout(ctx, t), "n1", cluster.Stdio{}, "sh", "-c",
		"rm $1 && kill -9 $0 && until test -e $1; do sleep 0.5; done",
		strconv.Itoa(pid), "/run/flannel/subnet.env"))
	node, err := s.Core.CoreV1().Nodes().Get(ctx, "n1", metav1.GetOptions{})
	must(t, err)
	for _, vip := range w.vips[masqueradeService] {
		key := "flannel.alpha.coreos.com/public-ip"
		if vip.Is6() {
			key += "v6"
		}
		if want := s.HostAddress(t, "n1", vip.Is4()).String(); node.Annotations[key] != want {
			t.Errorf("flannel says %s: %s, want %s", key, node.Annotations[key], want)
		}
	}
	w.wantPodsConnected(t)

	must(t, s.Fault(ctx, cluster.PowerOff, "n1"))
	must(t, s.Fault(ctx, cluster.PowerOn, "n1"))
	w.wantPodsConnected(t)
	for _, holder := range []string{"n2", "n1"} {
		w.moveTo(t, holder)
		w.waitForAllPods(t, holder)
	}
}
