package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// BenchmarkRelay compares the relay for the PROXY protocol with haproxy and send-proxy. Both run on n1, and have the
// same pods on n2 and n3. It fails if the relay has less than a share of the faster haproxy's rate.
func BenchmarkRelay(b *testing.B) {
	s, ctx := connect(b)
	s.AddRelays(b)
	s.TemporaryPool(b, scenario.OnNodes("n1"))
	vip, node := relayedService(b, s), s.HostAddress(b, "n1", true)
	config := ""
	for _, port := range []int{9000, 9019} {
		for i, option := range []string{"", " option splice-request\n option splice-response\n"} {
			config += fmt.Sprintf("listen l%d\n mode tcp\n bind :%[1]d\n%s", port+100*i, option)
			for _, pod := range []string{"relayed-n2", "relayed-n3"} {
				config += fmt.Sprintf(" server %s %s:%d send-proxy\n", pod, s.HostAddress(b, pod, true), port)
			}
		}
	}
	s.RunHAProxy(b, "n1", config)
	for _, m := range []struct {
		kind  load.Measure
		unit  string
		port  uint16
		least float64
	}{{load.Connect, "conn/s", 9000, 0.8}, {load.Request, "req/s", 9000, 0.8}, {load.Transfer, "B/s", 9019, 1}} {
		names := []string{"relay", "haproxy", "haproxy-splice", "ipvs"}
		targets := []string{
			netip.AddrPortFrom(vip, m.port).String(), netip.AddrPortFrom(node, m.port).String(),
			netip.AddrPortFrom(node, m.port+100).String(), netip.AddrPortFrom(vip, m.port+100).String(),
		}
		for i := range targets {
			_, err := s.Output(ctx, "client", "lab", "probe", "--until-answer", "--for", "60s", "--timeout", "2s",
				"tcp://"+strings.Replace(strings.Replace(targets[i], ":9019", ":9000", 1), ":9119", ":9100", 1))
			must(b, err)
		}
		b.Run(string(m.kind), func(b *testing.B) {
			for b.Loop() {
				rates := ratesOf(b, s, m.kind, targets)
				for i, name := range names {
					b.ReportMetric(median(rates[targets[i]]), name+"-"+m.unit)
				}
				compareWithFaster(b, rates[targets[0]], rates[targets[1]], rates[targets[2]], m.least)
			}
		})
	}
}

// compareWithFaster reports the relay's ratio to the faster haproxy, without or with splice, and fails below least.
func compareWithFaster(b *testing.B, relay, plain, splice []float64, least float64) {
	b.Helper()
	faster := plain
	if median(splice) > median(plain) {
		faster = splice
	}
	figures{"of-haproxy": relay}.reportRatio(b, figures{"of-haproxy": faster})
	share := medianRatio(relay, faster)
	if share < least {
		b.Errorf("the relay has %.2f of the faster haproxy's rate, want %.1f: %.0f against %.0f", share, least, relay, faster)
	}
}

// relayedService returns a VIP whose ports 9000 and 9019 have headers. The ports 9100 and 9119 have none.
func relayedService(b *testing.B, s *scenario.Scenario) netip.Addr {
	b.Helper()
	for _, node := range []string{"n2", "n3"} {
		_, err := s.AddPod(b.Context(), cluster.Pod{
			Name: "relayed-" + node, Namespace: scenario.Namespace, Node: node, Labels: map[string]string{"app": "relayed"},
			Listen: []string{"tcp:9000", "chargen:9019"},
		})
		must(b, err)
		b.Cleanup(func() { must(b, s.DeletePod(context.Background(), "relayed-"+node)) })
	}
	_, err := s.CreateService(b.Context(), scenario.Service("relayed", scenario.IPv4Only, func(service *corev1.Service) {
		service.Annotations, service.Spec.Ports = map[string]string{viprequest.AnnotationProxyProtocol: "v1:9000,9019"}, nil
		for _, port := range []int32{9000, 9019, 9100, 9119} {
			item := corev1.ServicePort{Name: fmt.Sprint("p", port), Port: port}
			item.TargetPort.IntVal = 9000 + port%100
			service.Spec.Ports = append(service.Spec.Ports, item)
		}
	}))
	must(b, err)
	b.Cleanup(func() {
		must(b, s.Core.CoreV1().Services(scenario.Namespace).Delete(context.Background(), "relayed", metav1.DeleteOptions{}))
	})
	vips, err := s.Addresses(withTimeout(b.Context(), b), "relayed", 1)
	must(b, err)
	return vips[0]
}

// ratesOf lets targets take turns of a second, and returns the rates of each in the order of the rounds.
func ratesOf(b *testing.B, s *scenario.Scenario, kind load.Measure, targets []string) map[string][]float64 {
	b.Helper()
	out, err := s.Output(b.Context(), "client", append([]string{"lab", "load", "--measure", string(kind), "--for", "1s",
		"--rounds", fmt.Sprint(scenario.EnvNumber(b, "FAIRLEAD_ROUNDS", defaultRounds))}, targets...)...)
	must(b, err)
	rates := map[string][]float64{}
	for line := range strings.Lines(out) {
		var result load.Result
		must(b, json.Unmarshal([]byte(line), &result))
		if result.Failed > 0 {
			b.Errorf("operations have failed: %s", line)
		}
		target := fmt.Sprint(result.Target)
		rates[target] = append(rates[target], result.PerSecond)
	}
	return rates
}
