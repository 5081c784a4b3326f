package connectivity

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func TestDropsOfRealClientsAreNamed(t *testing.T) {
	judgeAll(t, map[string]judgeCase{
		"two banned clients": {func(s *fixture) { s.dropClient(farIP, vipPort); s.dropClient(appIP, vipPort) },
			"warning firewall", "RuleDrops & 203.0.113.9 to the VIP & also drops 10.2.0.7"},
		"a firewall that admits chosen clients": {func(s *fixture) { s.setFirewall(true, farIP); s.dropClient(farIP, vipPort) },
			"warning firewall", "RuleDrops & from 203.0.113.9 & blocked on purpose"},
		"the NetworkPolicy of the backend": {func(s *fixture) {
			s.addPolicy("clients", networkingv1.NetworkPolicySpec{Ingress: []networkingv1.NetworkPolicyIngressRule{{}}})
			s.dropClient(farIP, s.port.Backends[0].Addr)
		}, "", ""},
		"kube-proxy's rule for a Service without pods": {func(s *fixture) {
			s.setNoAnswer()
			s.port.Backends, s.slice.Endpoints = nil, nil
			s.dropClient(s.call.From, vipPort)
		}, "failed this machine, broken backend", reason.NoPod.Code},
		"no findings on firewalls": {func(*fixture) {}, "", "cannot detect firewall rules"},
	})
}

func TestRunSeesABannedClientWhileItsOwnConnectionsPass(t *testing.T) {
	drop := func(from netip.Addr, to netip.AddrPort, own string) []model.TraceEvent {
		rule := denying
		rule.Own = own
		return []model.TraceEvent{{Stage: model.StageDropped, Proto: model.TCP, From: netip.AddrPortFrom(from, 1), To: to, Rule: rule}}
	}
	const green = "No step is broken. Not tested: ARP.\n"
	for name, test := range map[string]struct {
		traced []model.TraceEvent
		want   string
	}{
		"a ban": {drop(farIP, vipPort, ""),
			"warning  firewall      n1: table ip filter, chain cali-deny drops packets from 203.0.113.9"},
		"the source ranges":                    {drop(farIP, vipPort, "source ranges"), green},
		"a sender that goes straight to a pod": {drop(farIP, web2, ""), green},
		"no drop":                              {nil, "active during the test"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeNode{vip: vipWith(frontend("web", 80, "TCP")), pods: 2, traced: test.traced}
			if text, _ := f.run(t, Request{}); !strings.Contains(text, test.want) {
				t.Errorf("%s: want %q in\n%s", name, test.want, text)
			}
		})
	}
}

func TestAdviceFollowsAllTheEvidence(t *testing.T) {
	judgeAll(t, map[string]judgeCase{
		"a chain drops replies": {func(s *fixture) {
			s.setNoAnswer()
			s.port.ReplyFirewall = Firewall{Chain: "chain on", Remedy: "open it"}
		}, "failed this machine, broken firewall", "on every node"},
		"an EndpointSlice without endpoints": {func(s *fixture) {
			s.setNoAnswer()
			s.port.Backends, s.slice.Endpoints = nil, nil
			s.Services[ServiceOf(s.frontend)].Object.Spec.Selector = nil
		}, "failed this machine, broken backend", "Add a ready endpoint to EndpointSlice"},
		"only the test's own connections": {func(s *fixture) { s.port.Served = []netip.Addr{s.call.From} },
			"", "saw: none on 80/TCP & routers and firewalls between that client"},
		"another client": {func(s *fixture) { s.port.Served = []netip.Addr{s.call.From, farIP} }, "", "saw: 203.0.113.9 on 80/TCP"},
	})
}
