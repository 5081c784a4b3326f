package connectivity

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func (s *fixture) withoutPeer() {
	s.setBGP()
	s.target.Announcers = nil
	s.target.LacksPeer = true
}

func (s *fixture) tracedOn(nodes ...string) {
	for _, node := range nodes {
		found := s.Findings[node]
		found.Traced = true
		s.Findings[node] = found
	}
}

// losesACK makes the caller's requests stall after the handshake. back is the holder's route to the caller.
func (s *fixture) losesACK(back ReturnRoute) {
	s.call.Outcome, s.call.Symptom = Unhealthy, Stalled
	s.holder.ReturnRoutes = map[netip.Addr]ReturnRoute{s.call.From: back}
	s.port.Traces = []TracedFlow{{Stage: model.StageLeft, Client: s.call.From, Reply: true, Retransmitted: true}}
}

// probedBy sets the outcomes of probing the two pods from the holder, and from the node that would take over.
func (s *fixture) probedBy(holder, next [2]Outcome) {
	s.setNoAnswer()
	s.target.Client, s.target.ClientIsNextHolder = "n2", true
	port := &PortFindings{Backends: slices.Clone(s.port.Backends)}
	s.other.Ports = map[string]*PortFindings{"80/TCP": port}
	for i := range port.Backends {
		s.port.Backends[i].Outcome = holder[i]
		port.Backends[i].Outcome = next[i]
	}
}

func TestAdviceCannotHurt(t *testing.T) {
	judgeAll(t, map[string]judgeCase{
		"another program announces the pool": {(*fixture).withoutPeer, "warning routers", "reach the address anyway"},
		"no BGPPeer, and no caller": {func(s *fixture) { s.withoutPeer(); *s.call = Call{} },
			"untried this machine, warning routers", reason.NoPeer.Code + " & Calico"},
		"nobody announces the pool": {func(s *fixture) { s.withoutPeer(); s.setNoAnswer(); s.tracedOn("n1", "n2") },
			"failed this machine, broken routers", reason.NoPeer.Code},
		"the requests may end on a node that was not asked": {func(s *fixture) { s.withoutPeer(); s.setNoAnswer(); s.tracedOn("n1") },
			"broken this machine, warning routers", ""},
		"a fault that no request has met": {func(s *fixture) { s.other.MAC = "02:66" }, "broken ARP", "AnsweredByOther & This machine gets responses"},

		"a router sees one direction": {func(s *fixture) { s.setBGP(); s.losesACK(ReturnRoute{Link: "eth0"}) },
			"broken this machine", "ip daddr 192.0.2.10 accept"},
		"the trace has missed the repeated reply": {func(s *fixture) {
			s.setBGP()
			s.losesACK(ReturnRoute{Link: "eth0"})
			s.port.Traces = nil
		}, "broken this machine", "ip daddr 192.0.2.10 accept"},
		"a router with states would stall all connections": {func(s *fixture) {
			s.setBGP()
			s.losesACK(ReturnRoute{Link: "eth0"})
			s.port.Traces, s.call.Passed = nil, 15
		}, "broken this machine", "BreaksOff"},
		"no router is on the path": {func(s *fixture) { s.losesACK(ReturnRoute{Link: "eth0"}) }, "broken this machine", "BreaksOff"},
		"the router sees both directions": {func(s *fixture) {
			s.setBGP()
			s.losesACK(ReturnRoute{Link: "eth0", Gateway: netip.MustParseAddr("10.9.0.1")})
		}, "broken this machine", "BreaksOff"},

		"only the holder reaches no pod": {func(s *fixture) { s.probedBy([2]Outcome{Unreached, Unreached}, [2]Outcome{Answered, Answered}) },
			"failed this machine, broken backend, broken backend", "kubectl fairlead move 192.0.2.10 n2 & 2 of 2"},
		"the holder has taken out the pod that it does not reach": {func(s *fixture) {
			s.probedBy([2]Outcome{Answered, Unreached}, [2]Outcome{Answered, Answered})
			s.call.Outcome, s.port.Backends[1].Excluded = Answered, true
		}, "warning backend", "run kubectl fairlead move 192.0.2.10 n2"},
		"no move helps a backend whose replies miss the VIP": {func(s *fixture) {
			s.probedBy([2]Outcome{Unreached, Unreached}, [2]Outcome{Answered, Answered})
			s.port.Backends[0].OnlyAnswersNode, s.port.Backends[1].OnlyAnswersNode = true, true
		}, "failed this machine, broken backend, broken backend", "RepliesMissVIP & Remedy: Allow 192.0.2.10"},
		"a move would lose another pod": {func(s *fixture) { s.probedBy([2]Outcome{Answered, Unreached}, [2]Outcome{Unreached, Answered}) },
			"failed this machine, broken backend, warning next holder", "BetweenNodes & Remedy: Check the pod network"},
		"a node that runs is not dead": {func(s *fixture) {
			s.port.Backends[1].Excluded, s.port.Backends[1].DeadNode = true, "n2"
			s.CutOff = map[string]reason.Finding{"n2": reason.PodNetworkCut.For("n1", "n2, n3")}
		}, "warning backend", reason.PodNetworkCut.Code + " & n2, n3"},
	})
}

func TestStepsSpeakOfHostsAndKeepTheirNames(t *testing.T) {
	s := newFixture()
	s.Wording = reason.OnHosts
	s.target.Holder = "edge-node"
	s.Speakers = nil
	s.Findings = map[string]Findings{"edge-node": s.Findings["n1"]}
	s.port.Missing = "IPVS has no service"
	text := textOf(t, Judge(s.Facts))
	ofCluster := regexp.MustCompile(` [Nn]ode|speaker|kubectl|shop/web|edge-host`)
	if !strings.Contains(text, "host edge-node") || !strings.Contains(text, "fairlead-lb check") || ofCluster.MatchString(text) {
		t.Errorf("the text is\n%s", text)
	}
}

func TestARemedyWithAColonStaysWhole(t *testing.T) {
	written := reason.Contested.For(testVIP, "02:66")
	s := newFixture()
	s.target.Verdict = reason.Contested.As(written.String())
	if step := Judge(s.Facts).Paths[0].firstBroken(); step.Cause != written.Sentence() || !strings.EqualFold(step.Remedy, written.Remedy()) {
		t.Errorf("the cause is %q, and the remedy %q", step.Cause, step.Remedy)
	}
}
