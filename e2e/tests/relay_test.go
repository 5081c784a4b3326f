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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// proxyProtocolSite is a Service with nginx in a pod of n1, and haproxy in a pod of n2. Port 80 leads to them, and port 90 to
// a server of lines. Both get headers of version 2. Port 81 leads to a web server, and gets none.
type proxyProtocolSite struct {
	*scenario.Scenario
	addresses []netip.Addr
}

func newProxyProtocolSite(t *testing.T, s *scenario.Scenario) *proxyProtocolSite {
	t.Helper()
	for i, serve := range []func(testing.TB, string){s.Nginx, s.HAProxy} {
		name := fmt.Sprint("proxied-", i+1)
		t.Cleanup(func() { must(t, s.DeletePod(withTimeout(context.Background(), t), name)) })
		_, err := s.AddPod(t.Context(), cluster.Pod{
			Name: name, Namespace: scenario.Namespace, Node: fmt.Sprint("n", i+1),
			Labels: map[string]string{"app": "proxied"}, Listen: []string{"http:8080", "tcp:9000"},
		})
		must(t, err)
		serve(t, name)
	}
	return &proxyProtocolSite{s, exposePods(t, s, scenario.Service("proxied", func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationProxyProtocol: "v2:80,90"}
		service.Spec.Ports = []corev1.ServicePort{
			{Name: "header", Port: 80, TargetPort: intstr.FromInt32(scenario.ProxyProtocolPort)},
			{Name: "plain", Port: 81, TargetPort: intstr.FromInt32(8080)},
			{Name: "lines", Port: 90, TargetPort: intstr.FromInt32(9000)},
		}
	}), 2, 0)}
}

// wantClient asks port 80 until an answer names the client, and each of some servers has given such an answer.
func wantClient(t *testing.T, s *scenario.Scenario, host string, client, vip netip.Addr, servers ...string) {
	t.Helper()
	ctx, seen := withTimeout(t.Context(), t), map[string]bool{}
	must(t, scenario.Until(ctx, func() error {
		answer, err := s.Output(ctx, host, "curl", "-gsSf", "-m", "5", scenario.URL(vip, 80))
		if err != nil {
			return err
		}
		server, header, _ := strings.Cut(answer, " ")
		if header != fmt.Sprint(client, " ", vip, " 80") { // on a busy machine the VIP may be elsewhere for a moment
			return fmt.Errorf("%s asks %s and gets %q, want client %s", host, vip, answer, client)
		}
		seen[server] = true
		for _, server := range servers {
			if !seen[server] {
				return errors.New(server + " has not answered")
			}
		}
		return nil
	}))
}

// Exit statuses of curl.
const curlRefused, curlTimeout = 7, 28

// wantFailure waits until curl ends with a status. No attempt may get an answer.
func wantFailure(t *testing.T, s *scenario.Scenario, host string, status int, arguments ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		answer, err := s.Output(ctx, host, append([]string{"curl", "-gsSf", "-m", "0.5"}, arguments...)...)
		if err == nil {
			t.Fatalf("curl %v on %s gets the answer %q", arguments, host, answer)
		}
		if exit, ok := errors.AsType[*cluster.ExitError](err); ok && exit.Status == status {
			return nil
		}
		return err
	}))
}

// addTable gives a node an nftables table of another program, until the end of the test.
func addTable(t *testing.T, s *scenario.Scenario, node, chain string) {
	t.Helper()
	t.Cleanup(func() {
		must(t, s.Exec(context.Background(), node, cluster.Stdio{}, "nft", "add table inet other; delete table inet other"))
	})
	_, err := s.Output(t.Context(), node, "nft", "table inet other { chain other { "+chain+"; }; }")
	must(t, err)
}

// allRelaysRun is the status of three nodes with a relay each.
var allRelaysRun = statusPart{name: "Relays", numbers: []int{3, 3}}

// TestProxyProtocol follows docs/tasks/proxy-protocol.md. Each step needs the ones before.
func TestProxyProtocol(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.HealthCheck = &v1alpha1.HealthCheck{Type: v1alpha1.CheckHTTP, Path: "/check", Port: scenario.ProxyProtocolPort, Fall: 10}
	})
	p := newProxyProtocolSite(t, s)
	must(t, moveAll(withTimeout(ctx, t), s, p.addresses, "n1"))
	if !t.Run("without a relay", p.testWithoutRelay) {
		return
	}
	s.AddRelays(t)
	waitForStatus(t, anyVerdict, allRelaysRun)
	must(t, moveAll(withTimeout(ctx, t), s, p.addresses, "n1"))
	_ = t.Run("backends read the client", p.testClientIPs) && t.Run("no way past the relay", p.testNoBypass) &&
		t.Run("an entry of the ConfigMap", p.testConfigMapV1) && t.Run("test and why", p.testDiagnosis) &&
		t.Run("source ranges", p.testSourceRanges) && t.Run("a new speaker and a new relay", p.testUpdates) &&
		t.Run("a dead relay", p.testDeadRelay)
}

func (p *proxyProtocolSite) testWithoutRelay(t *testing.T) {
	p.Serve(t, "n1", "http:7478") // another program has the relay's port
	wantService(t, p.Scenario, "proxied", "80/TCP", "kubectl apply -f relay.yaml")
	for _, vip := range p.addresses {
		p.WaitForAnswer(t, "client", vip, 81)
		for _, host := range []string{"client", "n1"} {
			wantFailure(t, p.Scenario, host, curlRefused, "--haproxy-protocol", scenario.URL(vip, 80))
		}
	}
}

func (p *proxyProtocolSite) testClientIPs(t *testing.T) {
	for _, vip := range p.addresses {
		wantClient(t, p.Scenario, "far", p.HostAddress(t, "far", vip.Is4()), vip, "nginx", "haproxy")
		wantClient(t, p.Scenario, "n1", vip, vip)
		for _, host := range []string{"n3", "proxied-1"} {
			wantClient(t, p.Scenario, host, p.HostAddress(t, host, vip.Is4()), vip)
		}
	}
	p.wantInLog(t, "/check -") // nginx reads no request without a header
	metric := `fairlead_relay_connections_total{service_name="proxied",service_namespace="default"}`
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		if count := readMetric(t, p.Scenario, "n1", metric); count < 10 {
			return fmt.Errorf("%s is %d, want 10 or more", metric, count)
		}
		return nil
	}))
}

func (p *proxyProtocolSite) wantInLog(t *testing.T, line string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		return p.Exec(ctx, "proxied-1", cluster.Stdio{}, "grep", "-qxF", line, scenario.NginxLog)
	}))
}

func (p *proxyProtocolSite) testNoBypass(t *testing.T) {
	const badRequest, reset = 22, 56 // of curl
	vip := p.addresses[0]
	wantFailure(t, p.Scenario, "client", badRequest, "--haproxy-protocol", scenario.URL(vip, 80))
	wantFailure(t, p.Scenario, "client", curlTimeout, scenario.URL(vip, 7477))
	_, err := p.Output(t.Context(), "client", "curl", "-sS", "-m", "60", scenario.URL(p.HostAddress(t, "n1", true), 7477))
	if exit, ok := errors.AsType[*cluster.ExitError](err); !ok || exit.Status == curlTimeout || exit.Status > reset {
		t.Errorf("a connection to the relay's own port ends with %v, want a reset", err)
	}
	// No translation applies to untracked packets.
	addTable(t, p.Scenario, "n1", "type filter hook prerouting priority -300; tcp dport 80 notrack")
	for _, vip := range p.addresses {
		wantFailure(t, p.Scenario, "client", curlTimeout, "--haproxy-protocol", scenario.URL(vip, 80))
		opened, err := p.Output(t.Context(), "n1", "ipvsadm", "-Lnc")
		must(t, err)
		if scenario.ContainsAddress(strings.NewReplacer("[", " ", "]", " ").Replace(linesWithVIPPort(opened, vip)), p.HostAddress(t, "client", vip.Is4())) {
			t.Errorf("IPVS has taken a connection of the client itself:\n%s", opened)
		}
	}
}

// linesWithVIPPort returns the lines that name port 80 of a VIP.
func linesWithVIPPort(text string, vip netip.Addr) (lines string) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, netip.AddrPortFrom(vip, 80).String()+" ") {
			lines += line
		}
	}
	return lines
}

func (p *proxyProtocolSite) testConfigMapV1(t *testing.T) {
	ctx, vips := t.Context(), []netip.Addr{netip.MustParseAddr("10.87.242.1"), netip.MustParseAddr("fd87::242:1")}
	maps := p.Core.CoreV1().ConfigMaps(scenario.SystemNamespace)
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, errors.Join(maps.Delete(ctx, "fairlead-vips", metav1.DeleteOptions{}),
			p.Core.CoreV1().Services(scenario.Namespace).Delete(ctx, "mapped", metav1.DeleteOptions{}), p.WaitUntilRemoved(ctx, vips...)))
	})
	_, err := p.CreateService(ctx, scenario.Service("mapped", func(service *corev1.Service) {
		service.Annotations = map[string]string{viprequest.AnnotationHealthCheck: "{type: HTTP, path: /mapped, fall: 10}"}
		service.Spec.Type, service.Spec.Selector["app"] = corev1.ServiceTypeClusterIP, "proxied"
		service.Spec.Ports[0].TargetPort = intstr.FromInt32(scenario.ProxyProtocolPort)
	}))
	must(t, err)
	_, err = maps.Create(ctx, &corev1.ConfigMap{Name: "fairlead-vips", Data: map[string]string{
		viprequest.VIPName(vips[0]): "default/mapped:PROXY", viprequest.VIPName(vips[1]): "default/mapped:PROXY",
	}}, metav1.CreateOptions{})
	must(t, err)
	for _, vip := range vips {
		wantClient(t, p.Scenario, "client", p.HostAddress(t, "client", vip.Is4()), vip, "nginx", "haproxy")
	}
	p.wantInLog(t, "/mapped "+p.HostAddress(t, "n3", true).String())
}

func (p *proxyProtocolSite) testDiagnosis(t *testing.T) {
	waitForPort(t, "default/proxied", "Masquerade with the PROXY protocol v2", func(port explain.Port) bool {
		return port.Forwarding == v1alpha1.ForwardMasquerade && port.ProxyProtocol == "v2"
	})
	waitForTest(t, "default/proxied", passes, okStep("relay", "7478"))
	addTable(t, p.Scenario, "n1", "type filter hook input priority 200; tcp dport 7478 drop")
	waitForTest(t, "default/proxied --no-connect", fails, brokenStep("firewall", "", "7478"))
}

func (p *proxyProtocolSite) testSourceRanges(t *testing.T) {
	limit := func(ranges string) {
		runCommands(withTimeout(context.Background(), t), t,
			`kubectl patch service proxied -p '{"spec":{"loadBalancerSourceRanges":`+ranges+`}}'`)
	}
	t.Cleanup(func() { limit("null") })
	limit(`["10.88.0.0/24", "fd88::/64"]`) // without the nodes
	ctx := withTimeout(t.Context(), t)
	for _, vip := range p.addresses {
		for _, node := range []string{"n1", "n2", "n3"} {
			must(t, scenario.Until(ctx, func() error {
				return p.Exec(ctx, node, cluster.Stdio{}, "nft", fmt.Sprintf("get element inet fairlead barred%s { %s . 6 . 80 }",
					map[bool]string{true: "4", false: "6"}[vip.Is4()], vip))
			}))
		}
		wantFailure(t, p.Scenario, "client", curlTimeout, scenario.URL(vip, 80))
		wantClient(t, p.Scenario, "far", p.HostAddress(t, "far", vip.Is4()), vip)
		wantFailure(t, p.Scenario, "n1", curlTimeout, scenario.URL(vip, 80))
	}
}

func (p *proxyProtocolSite) testUpdates(t *testing.T) {
	retryOnStall(t, func() error { return p.update(t) })
}

// update replaces all relays and the speaker of the holder, while a client asks and holds connections.
func (p *proxyProtocolSite) update(t *testing.T) (failed error) {
	ctx := withTimeout(t.Context(), t)
	must(t, moveAll(ctx, p.Scenario, p.addresses, "n1"))
	for _, vip := range p.addresses {
		wantClient(t, p.Scenario, "client", p.HostAddress(t, "client", vip.Is4()), vip)
	}
	moves := p.holderFingerprint(t)
	probe, err := p.Probe(ctx, "client", cluster.ProbeOptions{Every: 100 * time.Millisecond, Timeout: 30 * time.Second},
		scenario.URLs(p.addresses)...)
	must(t, err)
	t.Cleanup(func() { _, _ = probe.Stop() })
	end := p.HoldConnections(t, "client", netip.AddrPortFrom(p.addresses[0], 90), 5, scenario.Timeout)
	runCommands(ctx, t, "kubectl -n fairlead-system rollout restart daemonset/fairlead-relay")
	t.Cleanup(func() { must(t, p.Fault(context.Background(), cluster.StartSpeaker, "n1")) })
	must(t, errors.Join(p.Fault(ctx, cluster.StopSpeaker, "n1"), p.Fault(ctx, cluster.StartSpeaker, "n1")))
	// The old relay of n1 has closed its ports, and stays for its connections.
	must(t, scenario.Until(ctx, func() error {
		out, err := p.Output(ctx, "n1", "sh", "-c", "ss -Hlx | grep -c @fairlead-relay/; ss -Hltn sport 7478 | wc -l")
		if err == nil && out != "2\n1" && p.holderFingerprint(t) == moves {
			time.Sleep(300 * time.Millisecond)
			err = fmt.Errorf("n1 has these numbers of relays and listeners: %q", out)
		}
		return err
	}))
	held := end()
	must(t, p.WaitForRelays(ctx, 3))
	summaries, err := probe.Stop()
	must(t, err)
	if p.holderFingerprint(t) != moves {
		return errors.New("a VIP moved, which ends connections")
	}
	for _, summary := range summaries {
		if summary.Failed > 0 || summary.Answered == 0 || held.Failed > 0 {
			failed = errors.Join(failed, fmt.Errorf("requests: %+v; open connections: %+v", summary, held))
		}
	}
	return failed
}

// holderFingerprint returns a text that changes when a VIP moves.
func (p *proxyProtocolSite) holderFingerprint(t *testing.T) (text string) {
	t.Helper()
	for _, addr := range p.addresses {
		vip, err := p.VIP(t.Context(), addr)
		must(t, err)
		text += fmt.Sprint(vip.Status.Node, vip.Status.Since)
	}
	return text
}

func (p *proxyProtocolSite) testDeadRelay(t *testing.T) {
	ctx := withTimeout(t.Context(), t)
	must(t, p.Fault(ctx, cluster.KillRelay, "n1"))
	for _, vip := range p.addresses {
		_, err := p.Holder(ctx, vip, "n1")
		must(t, err)
		wantClient(t, p.Scenario, "client", p.HostAddress(t, "client", vip.Is4()), vip)
	}
	waitForStatus(t, fails, statusPart{name: allRelaysRun.name, numbers: []int{2, 3}, code: reason.NoRelay.Code, values: []string{"[n1]"}})
}
