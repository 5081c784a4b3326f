package driver

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/lab/topology"
)

func threeMembers() *apiRoutes {
	f := topology.Families{V4: true, V6: true}
	return &apiRoutes{
		families: f, admin: netip.MustParseAddrPort("172.30.0.1:6443"), members: 3,
		links: map[int]link{}, ready: map[int]bool{1: true, 2: true, 3: true},
		endpoints: []netip.Addr{f.MemberAddress(1), f.MemberAddress(2), f.MemberAddress(3)},
	}
}

func TestADeadMemberIsSilentAndStaysAnEndpoint(t *testing.T) {
	r := threeMembers()
	r.links[1], r.ready[1] = link{off: true}, false
	rules := r.rules()
	for _, want := range []string{
		"ip daddr 172.30.0.1 tcp dport 6443 dnat to 172.30.202.2:6443",
		"ip daddr 10.96.0.1 tcp dport 443 numgen random mod 3 0 dnat to 172.30.201.2:6443",
		"ip saddr { 10.87.0.1, 172.30.201.2 } ip daddr != { 10.87.0.1, 172.30.201.2 } drop",
		"ip daddr { 10.87.0.1, 172.30.201.2 } ip saddr != { 10.87.0.1, 172.30.201.2 } drop",
	} {
		if !strings.Contains(rules, want) {
			t.Errorf("no rule %q in\n%s", want, rules)
		}
	}
}

func TestWhichKubeletsReachAnAPIServer(t *testing.T) {
	cut := link{mute: true, deaf: true}
	for name, c := range map[string]struct {
		members int
		links   map[int]link
		want    [3]bool
	}{
		"one of three is cut off":        {3, map[int]link{1: cut}, [3]bool{false, true, true}},
		"the only member is cut off":     {1, map[int]link{1: cut}, [3]bool{true, false, false}},
		"a worker is cut off":            {1, map[int]link{2: {deaf: true}}, [3]bool{true, false, true}},
		"one is off, and one lacks them": {3, map[int]link{2: {off: true}, 3: {noAPI: true}}, [3]bool{true, false, false}},
	} {
		r := apiRoutes{members: c.members, links: c.links}
		if got := [3]bool{r.reaches(1), r.reaches(2), r.reaches(3)}; got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
