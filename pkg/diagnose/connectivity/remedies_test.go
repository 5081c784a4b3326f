package connectivity

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const bothBackends = "failed this machine, broken backend, broken backend"

// refusedWith makes both pods refuse connections. They declare the given port.
func refusedWith(port int32, protocol corev1.Protocol) func(*fixture) {
	return func(s *fixture) {
		s.call.Outcome, s.port.Backends[0].Outcome, s.port.Backends[1].Outcome = Refused, Refused, Refused
		service := s.Services["shop/web"]
		service.PodName = "web-1"
		service.PodPorts = []corev1.ContainerPort{{ContainerPort: port, Protocol: protocol}}
		s.Services["shop/web"] = service
	}
}

// halfOpenThrough gives a client half-open connections, and the holder a route to it.
func halfOpenThrough(client string, back ReturnRoute) func(*fixture) {
	return func(s *fixture) {
		s.port.HalfOpen = map[netip.Addr]int{netip.MustParseAddr(client): 9}
		s.holder.ReturnRoutes = map[netip.Addr]ReturnRoute{netip.MustParseAddr(client): back}
	}
}

func TestTheFindingsChooseTheRemedy(t *testing.T) {
	judgeAll(t, map[string]judgeCase{
		"the pod declares the port":     {refusedWith(8080, "TCP"), bothBackends, "Remedy: Configure the server to listen on all addresses (0.0.0.0:8080)"},
		"the pod declares another port": {refusedWith(80, "TCP"), bothBackends, "declares 80/TCP & Remedy: Set spec.ports[].targetPort"},
		"the pod declares UDP":          {refusedWith(8080, "UDP"), bothBackends, "Remedy: Set spec.ports[].protocol of the Service to UDP"},

		"one backend fails its check": {func(s *fixture) { s.port.Backends[1].Outcome = Unhealthy }, "broken backend", "Remedy: Check the log"},
		"all backends fail their check": {func(s *fixture) {
			s.setNoAnswer()
			s.port.Backends[0].Outcome, s.port.Backends[1].Outcome = Unhealthy, Unhealthy
		}, bothBackends, "Remedy: No backend passes, so check the health check's type"},
		"Static backends expect a header": {func(s *fixture) {
			s.frontend.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic}
			s.port.Backends[1].Outcome, s.port.Backends[1].Symptom = Unhealthy, NeedsProxyProtocol
		}, "broken backend", "Remedy: Make sure that the relay is installed & set spec.proxyProtocol of the VIPPool to v1"},
		"pods expect a header": {func(s *fixture) {
			s.port.Backends[1].Outcome, s.port.Backends[1].Symptom = Unhealthy, NeedsProxyProtocol
		}, "broken backend", "Remedy: Make sure that the relay is installed & fairlead.dev/proxy-protocol=v1"},
		"the header comes from the pool": {func(s *fixture) {
			s.port.Backends[1].Outcome, s.port.Backends[1].Symptom = Unhealthy, RefusesProxyProtocol
		}, "broken backend", "fairlead.dev/proxy-protocol=none"},
		"no Static backend has the IP family": {func(s *fixture) {
			s.frontend.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"2001:db8::21"}}
			s.port.Backends = nil
		}, "broken backend", "Remedy: Add a server's IPv4 address"},
		"a known program has a flowtable": {func(s *fixture) {
			s.Findings["n1"] = Findings{VIPs: s.Findings["n1"].VIPs, Flowtables: []string{"inet kindnet-fastpath kindnet"}}
		}, "warning flowtable", "If connections hang, set kindnet's"},

		"a route hides a remote client": {halfOpenThrough("172.17.0.9", ReturnRoute{Link: "docker0"}),
			"broken return route", "AsymmetricRoute & Remedy: Check the route on n1 & not on docker0"},
		"a route hides a neighbor": {halfOpenThrough("192.0.2.77", ReturnRoute{Link: "eth1", Gateway: netip.MustParseAddr("10.9.0.1")}),
			"broken return route", "AsymmetricRoute & Remedy: Correct the route that n1 uses for 192.0.2.77"},
		"a route hides this machine": {func(s *fixture) {
			s.setNoAnswer()
			s.holder.ReturnRoutes = map[netip.Addr]ReturnRoute{s.call.From: {Link: "docker0"}}
			s.port.Traces = []TracedFlow{{Stage: model.StageArrived, Client: s.call.From}}
		}, "broken this machine", "AsymmetricRoute & not on docker0"},
		"the requests of a client on another link never arrive": {func(s *fixture) {
			s.setNoAnswer()
			s.tracedOn("n1")
			s.holder.ReturnRoutes = map[netip.Addr]ReturnRoute{s.call.From: {Link: "eth1"}}
		}, "broken this machine", "NeverArrives"},
	})
}

// standby turns the fixture into the view of n2, a host of fairlead-lb that cannot query the holder n1.
func (s *fixture) standby() {
	s.holderDoesNotAnswer()
	s.Wording = reason.OnHosts
	s.OnBalancer = true
	s.Speakers = nil
}

// floating leaves a VIP without frontends, whose ports are all open.
func (s *fixture) floating() {
	s.target.VIP.Spec.Frontends, s.target.Frontends = nil, nil
	s.target.VIP.Spec.Owners = []v1alpha1.Owner{{OpenPorts: true}}
}

func TestAHealthyStandbyPasses(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"a floating address": (*fixture).floating,
		"--no-connect":       func(s *fixture) { s.target.Calls = nil },
		"source ranges":      func(s *fixture) { s.setNoAnswer(); s.frontend.SourceRanges = []string{"198.51.100.0/24"} },
	} {
		s := newFixture()
		s.standby()
		change(s)
		if result := Judge(s.Facts); !result.Healthy {
			t.Errorf("%s:\n%s", name, textOf(t, result))
		}
	}
}

func TestAStandbyDoesNotPassWithoutEvidence(t *testing.T) {
	for name, probe := range map[string]VIPFindings{"no probe": {}, "no answer": {Probed: true}} {
		s := newFixture()
		s.standby()
		s.floating()
		*s.other = probe
		if result := Judge(s.Facts); result.Healthy {
			t.Errorf("%s:\n%s", name, textOf(t, result))
		}
	}
}

func TestAnOpenPortIsTested(t *testing.T) {
	for outcome, want := range map[Outcome]string{
		Answered: "No step is broken", Refused: "Remedy: Configure the server on each node to listen", Unreached: "Remedy: Check the firewall",
		NotTried: "Unknown: no test results",
	} {
		s := newFixture()
		s.floating()
		s.call.Outcome = outcome
		_, filter := CutPort(testVIP + ":8080")
		if err := filter.Apply(s.target, nil); err != nil {
			t.Fatal(err)
		}
		result := Judge(s.Facts)
		if text := textOf(t, result); result.Healthy != (outcome == Answered) || !strings.Contains(text, want) || !strings.Contains(text, ":8080/TCP") {
			t.Errorf("%s: want %q in\n%s", outcome, want, text)
		}
	}
}
