package connectivity

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

func TestTheHoldersOwnConnectionsOverruleNoFailure(t *testing.T) {
	onHolder := func(change func(*fixture)) func(*fixture) {
		return func(s *fixture) {
			s.call.From = addressOf(s.target.VIP)
			change(s)
		}
	}
	judgeAll(t, map[string]judgeCase{
		"nothing fails": {onHolder(func(*fixture) {}), "", "No step is broken"},
		"a backend denies the VIP": {onHolder(func(s *fixture) {
			s.port.Backends[0].Outcome, s.port.Backends[0].OnlyAnswersNode = Unreached, true
		}), "untried this machine, broken backend", "Broken: & Remedy: Allow 192.0.2.10"},
		"the replies to clients are lost": {onHolder(func(s *fixture) { s.target.Verdict = reason.SomeClientsUnanswered.As("replies are lost") }),
			"broken status", "OthersUnanswered & replies are lost"},
		"the same, but a client's requests succeed now": {func(s *fixture) {
			s.target.Verdict, s.call.Reply = reason.SomeClientsUnanswered.As("replies are lost"), HTTPResponse
		}, "warning status", "OthersUnanswered"},
		"a switch drops ARP": {onHolder(func(s *fixture) { s.other.MAC = "" }), "untried this machine, broken ARP", "port security"},
		"the router has no route": {onHolder(func(s *fixture) { s.setBGP(); s.holder.RoutersWithoutRoute = s.holder.Routers }),
			"untried this machine, broken routers", "FilteredRoute"},
		"the gateway has no route": {onHolder(func(s *fixture) { s.holder.Network, s.holder.GatewayWithoutRoute = netip.Prefix{}, "10.9.0.1" }),
			"untried this machine, broken routers", "OffLink"},
		"a firewall drops all allowed clients": {onHolder(func(s *fixture) {
			s.frontend.SourceRanges = []string{"10.78.0.0/16"}
			s.setFirewall(false, s.clients()...)
		}), "untried this machine, broken firewall", "FirewallDrops"},
	})
}

func TestAProbeCountsOnlyWithTheSourceProtocolAndRequestThatMatter(t *testing.T) {
	vip, backend := netip.MustParseAddr(testVIP), netip.MustParseAddrPort("10.1.0.1:443")
	checked := func(kind model.CheckType, down bool) map[netip.AddrPort]plan.CheckedBackend {
		var c plan.CheckedBackend
		c.Backend, c.Down = backend, down
		c.Target = model.Target{Addr: netip.AddrPortFrom(backend.Addr(), 9000), Check: model.Check{Type: kind}}
		return map[netip.AddrPort]plan.CheckedBackend{backend: c}
	}
	type response struct {
		healthcheck.Reply
		err error
	}
	status := func(code int) response { return response{Reply: healthcheck.Reply{Any: true, Status: code}} }
	refused, closed := response{err: syscall.ECONNREFUSED}, response{err: healthcheck.ErrClosed}
	for name, test := range map[string]struct {
		kind          model.CheckType
		checks        map[netip.AddrPort]plan.CheckedBackend
		toNode, toVIP response
		want          Outcome
		detail        string
	}{
		"a healthy server":               {model.CheckHTTP, nil, status(http.StatusOK), status(http.StatusOK), Answered, "status 200"},
		"a check gets status 400":        {model.CheckHTTP, checked(model.CheckHTTP, true), status(400), status(400), Unhealthy, "fails at 10.1.0.1:9000"},
		"a check has no server name":     {model.CheckHTTPS, checked(model.CheckHTTPS, true), closed, closed, Unhealthy, "fails"},
		"a gateway needs a server name":  {model.CheckHTTPS, nil, closed, closed, Answered, "SNI"},
		"a firewall rejects the VIP":     {model.CheckHTTP, nil, status(http.StatusOK), refused, Unreached, "source IP " + testVIP},
		"the same with a server error":   {model.CheckHTTP, nil, status(http.StatusBadGateway), refused, Unreached, "source IP " + testVIP},
		"a UDP server ignores the VIP":   {model.CheckUDP, nil, status(0), response{}, Unreached, "source IP " + testVIP},
		"a closed UDP port, checked TCP": {model.CheckUDP, checked(model.CheckTCP, false), refused, refused, Refused, "refused"},
		"a silent UDP port, checked TCP": {model.CheckUDP, checked(model.CheckTCP, false), response{}, response{}, Answered, "passes"},
	} {
		c := newConnector()
		c.check = func(context.Context, model.Target) error {
			if test.checks[backend].Down {
				return errors.New("the check fails")
			}
			return nil
		}
		c.request = func(_ context.Context, target model.Target, _ int) (healthcheck.Reply, error) {
			if target.Source == vip {
				return test.toVIP.Reply, test.toVIP.err
			}
			return test.toNode.Reply, test.toNode.err
		}
		m := probeMethod{proto: test.kind.Transport(), check: model.Check{Type: test.kind}, checks: test.checks, policy: model.OutlierPolicy{Source: vip}}
		if got := c.probeBackend(t.Context(), backend, m); got.outcome != test.want || !strings.Contains(got.detail, test.detail) {
			t.Errorf("%s: got %+v, want %s and %q", name, got, test.want, test.detail)
		}
	}
}

func TestADNSPortGetsAQuery(t *testing.T) {
	dns, other := frontend("dns", 53, "UDP"), frontend("syslog", 514, "UDP")
	var query dnsmessage.Message
	err := query.Unpack([]byte(Question{}.requestFor(&dns).Payload))
	if err != nil || query.Response || len(query.Questions) != 1 || query.Questions[0].Type != dnsmessage.TypeNS {
		t.Errorf("the query is %+v, error %v", query, err)
	}
	if payload := (Question{}).requestFor(&other).Payload; payload != "" {
		t.Errorf("another UDP port gets %q", payload)
	}
}
