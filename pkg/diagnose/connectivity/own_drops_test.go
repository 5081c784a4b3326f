package connectivity

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// traceOwnDrops makes the holder see its own rule drop packets from 203.0.113.7, one every 100 ms.
func (s *fixture) traceOwnDrops(port uint16, proto model.Protocol, packets int) {
	v := &vipProbe{vip: s.target.VIP, addr: addressOf(s.target.VIP), frontends: s.target.Frontends}
	var traced []model.TraceEvent
	for i := range packets {
		traced = append(traced, model.TraceEvent{
			At: time.UnixMilli(100 * int64(i)), Stage: model.StageDropped, Rule: model.Rule{Own: "a rule"}, First: true,
			Proto: proto, From: netip.MustParseAddrPort("203.0.113.7:40000"), To: netip.AddrPortFrom(v.addr, port),
		})
	}
	s.holder.OwnDrops = v.ownDrops(traced)
	s.tracedOn("n1", "n2")
}

func TestDropsByOwnRulesAreNamedWithTheirSetting(t *testing.T) {
	restricted := func(packets int, change func(*fixture)) func(*fixture) {
		return func(s *fixture) {
			s.frontend.SourceRanges = []string{"172.16.0.0/16"}
			s.traceOwnDrops(80, model.TCP, packets)
			change(s)
		}
	}
	const addNAT = "OutsideRanges & NAT & Remedy: Add 203.0.113.7 to spec.loadBalancerSourceRanges"
	judgeAll(t, map[string]judgeCase{
		"the caller is behind NAT": {restricted(20, (*fixture).setNoAnswer), "broken this machine", addNAT},
		"NAT only leads to the VIP": {restricted(20, func(s *fixture) { s.setNoAnswer(); s.call.NoPathToNodes = true }),
			"broken this machine", addNAT},
		"a scanner is not the caller": {restricted(1, (*fixture).setNoAnswer), "broken this machine, note own rules", "NeverArrives"},
		"a scanner is no problem":     {restricted(1, func(*fixture) {}), "note own rules", "Fairlead drops packets from 203.0.113.7 to port 80/TCP"},
		"a client keeps trying":       {restricted(8, func(*fixture) {}), "warning own rules", "203.0.113.7 & spec.loadBalancerSourceRanges"},
		"a client uses another protocol": {func(s *fixture) { s.traceOwnDrops(80, model.UDP, 8) },
			"warning own rules", "NoSuchPort & 203.0.113.7 & add 80/UDP to spec.ports"},
		"a client tries the nodePort": {func(s *fixture) { s.setNodePort(31660); s.traceOwnDrops(31660, model.TCP, 8) },
			"note own rules", "a nodePort of Service shop/web & connect to port 80 of the VIP"},
		"a scanner tries another port": {func(s *fixture) { s.traceOwnDrops(22, model.TCP, 8) }, "note own rules", "203.0.113.7 & add 22/TCP to spec.ports"},
	})
}

func (s *fixture) setNodePort(nodePort int32) {
	port := &s.Services["shop/web"].Object.Spec.Ports[0]
	port.Port, port.NodePort = s.frontend.Port, nodePort
}

func TestASubjectWithTheNodePortIsToldTheVIPsPort(t *testing.T) {
	s := newFixture()
	s.setNodePort(31660)
	_, filter := CutPort("192.0.2.10:31660")
	if err := filter.Apply(s.target, s.Services); err == nil || !strings.HasSuffix(err.Error(), "At the VIP, use 192.0.2.10:80") {
		t.Errorf("the error is %v", err)
	}
}
