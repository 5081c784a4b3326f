package standalone

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker"
)

func link(name string, subnets ...string) model.Interface {
	return model.Interface{Name: name, Prefixes: model.Map(subnets, netip.MustParsePrefix)}
}

var firstHostLinks = []model.Interface{link("ens18", "192.0.2.0/24", "2001:db8::/64"), link("mgmt", "10.0.0.0/8"), link("vlan")}

// withoutIPv6On returns the state of IPv6 on a host that has disabled it on one device, or on none for "".
func withoutIPv6On(disabled string) func(string) sysctl.IPv6State {
	return func(device string) sysctl.IPv6State {
		if device != disabled {
			return sysctl.IPv6State{}
		}
		return sysctl.IPv6State{DisabledBy: "net.ipv6.conf." + device + ".disable_ipv6"}
	}
}

func TestCheckFailsOnAHostThatCouldNotHoldAVIP(t *testing.T) {
	for name, test := range map[string]struct{ vip, noIPv6, want string }{
		"a VIP in the subnet":           {`address: 192.0.2.9`, "", ""},
		"one of several interfaces":     {`address: 192.0.2.9, interfaces: [eth0, ens18]`, "", ""},
		"an interface without address":  {`address: 192.0.2.9, interfaces: [vlan]`, "", ""},
		"a routed VIP":                  {`address: 203.0.113.9, interfaces: [ens18]`, "", ""},
		"a routed VIP in a wide subnet": {`address: 10.9.9.9, interfaces: [ens18]`, "", ""},
		"a VIP of another host":         {`address: 192.0.2.9, interfaces: [eth0], hosts: [192.0.2.2]`, "", ""},
		"IPv4 without IPv6":             {`address: 192.0.2.9`, "lo", ""},
		"IPv6 is disabled elsewhere":    {`address: "2001:db8::9"`, "mgmt", ""},

		"another name":         {`address: 192.0.2.9, interfaces: [eth0]`, "", `add ens18 to the VIP's field "interfaces"`},
		"no such interface":    {`address: 203.0.113.9, interfaces: [eth0]`, "", "interface eth0 does not exist or is down"},
		"another network":      {`address: 192.0.2.9, interfaces: [mgmt]`, "", "its interface mgmt is in another subnet"},
		"no subnet":            {`address: 203.0.113.9`, "", `list only the other hosts in the VIP's field "hosts"`},
		"a follower":           {`address: 192.0.2.9}, {address: 203.0.113.9, movesWith: 192.0.2.9`, "", `field "hosts" of VIP 192.0.2.9`},
		"no IPv6 on the link":  {`address: "2001:db8::9", interfaces: [vlan]`, "vlan", "sysctl -w net.ipv6.conf.vlan.disable_ipv6=0"},
		"no IPv6 on lo":        {`address: "2001:db8::9"`, "lo", "IPv6 is disabled"},
		"no IPv6 or subnet":    {`address: "2001:db8:1::9"`, "ens18", "IPv6 is disabled"},
		"one cause, many VIPs": {`address: 203.0.113.8}, {address: 203.0.113.9`, "", "cannot hold 203.0.113.8, 203.0.113.9, because"},
	} {
		host := hostNetwork{interfaces: firstHostLinks, own: firstHost, ipv6: withoutIPv6On(test.noIPv6)}
		found := sysctl.Missing(fileWithVIP(t, test.vip).findObstacles(host, Status{}))
		if (len(found) == 0) != (test.want == "") || !strings.Contains(sysctl.Render(found), test.want) {
			t.Errorf("%s: found %v, want %q", name, found, test.want)
		}
	}
}

func TestABGPVIPNeedsIPv6ButNoInterface(t *testing.T) {
	file := read(t, `{hosts: [192.0.2.1], bgp: [{name: core, localASN: 64512}], vips: [{address: "2001:db8:9::9", announce: [BGP]}]}`)
	for disabled, want := range map[string]int{"ens18": 0, netif.StandaloneRouted: 1} {
		host := hostNetwork{interfaces: firstHostLinks, own: firstHost, ipv6: withoutIPv6On(disabled)}
		if found := sysctl.Missing(file.findObstacles(host, Status{})); len(found) != want {
			t.Errorf("without IPv6 on %s, found %v", disabled, found)
		}
	}
}

func TestCheckShowsWhatTheRunningProgramKnowsAboutThisHost(t *testing.T) {
	host := hostNetwork{interfaces: firstHostLinks, own: firstHost, ipv6: withoutIPv6On("")}
	for ineligible, want := range map[string]int{"lb1": 1, "lb2": 0} {
		running := Status{
			Hosts: []HostStatus{{Name: "lb1", This: true}},
			VIPs:  []VIPStatus{{Address: "192.0.2.9", IneligibleHosts: []IneligibleHost{{Host: ineligible, Cause: "refused"}}}},
		}
		if found := sysctl.Missing(fileWithVIP(t, "address: 192.0.2.9").findObstacles(host, running)); len(found) != want {
			t.Errorf("if %s is ineligible, found %v", ineligible, found)
		}
	}
}

func hostState(seen speaker.VIPState) speaker.HostState {
	return speaker.HostState{Interfaces: firstHostLinks, Addresses: firstHost, VIP: func(string) speaker.VIPState { return seen }}
}

func TestARefusalIsRememberedUntilAnAttemptSucceeds(t *testing.T) {
	var (
		standby = speaker.VIPState{}
		refused = speaker.VIPState{Held: true, KernelError: "denied"}
		bound   = speaker.VIPState{Held: true, Served: true}
	)
	file, now := fileWithVIP(t, `address: "2001:db8::9"`), time.Now()
	var tracker obstacleTracker
	for _, step := range []struct {
		name   string
		after  time.Duration
		seen   speaker.VIPState
		noIPv6 string
		want   *reason.Reason
		blocks bool
		again  time.Duration
	}{
		{"the first attempt", 0, refused, "", reason.RefusedAddress, true, time.Second},
		{"the same attempt", time.Second / 2, refused, "", reason.RefusedAddress, true, time.Second / 2},
		{"the VIP is released", 0, standby, "", reason.RefusedAddress, true, time.Second / 2},
		{"the host may try again", time.Hour, standby, "", reason.RefusedAddress, false, 0},
		{"the second attempt", 0, refused, "", reason.RefusedAddress, true, 2 * time.Second},
		{"an attempt succeeds", 2 * time.Second, bound, "", nil, false, 0},
		{"a later standby", 0, standby, "", nil, false, 0},

		{"a refusal", 0, refused, "", reason.RefusedAddress, true, time.Second},
		{"its cause becomes known", 0, refused, "lo", reason.NoIPv6, true, 0},
		{"it ends with its cause", 0, standby, "", nil, false, 0},

		{"the kernel refuses the tables", 0, refused, "", reason.RefusedAddress, true, time.Second},
		{"also on a standby", 0, speaker.VIPState{KernelError: "no scheduler"}, "", reason.RefusedSetup, false, 0},
		{"the standby's attempt succeeds", 0, standby, "", nil, false, 0},
	} {
		now = now.Add(step.after)
		obstacles, again := tracker.update(file, hostState(step.seen), withoutIPv6On(step.noIPv6), now)
		if got := obstacles[file.VIPs[0].Name]; got.Reason != step.want || got.blocks != step.blocks || again != step.again {
			t.Errorf("%s: the obstacle is %q, blocks is %v, and the next update is due in %v", step.name, got.Finding, got.blocks, again)
		}
	}
}

func TestARefusalSurvivesAReloadUnlessTheVIPChanges(t *testing.T) {
	var tracker obstacleTracker
	count := func(vip string, seen speaker.VIPState) int {
		obstacles, _ := tracker.update(fileWithVIP(t, vip), hostState(seen), withoutIPv6On(""), time.Now())
		return len(obstacles)
	}
	count("address: 192.0.2.9", speaker.VIPState{Held: true, KernelError: "denied"})
	if count("address: 192.0.2.9", speaker.VIPState{}) != 1 {
		t.Error("a reload ends the refusal")
	}
	if count("address: 192.0.2.9, interfaces: [vlan]", speaker.VIPState{}) != 0 {
		t.Error("the refusal applies to other settings")
	}
}

func TestAnErrorOfTheHostCountsOnlyForAVIPThatItKeepsUnbound(t *testing.T) {
	for seen, want := range map[speaker.VIPState]int{{}: 0, {Held: true, Served: true}: 0, {Held: true}: 1} {
		state := hostState(seen)
		state.LastingError = "denied"
		if obstacles, _ := new(obstacleTracker).update(fileWithVIP(t, "address: 192.0.2.9"), state, withoutIPv6On(""), time.Now()); len(obstacles) != want {
			t.Errorf("%+v: the obstacles are %v", seen, obstacles)
		}
	}
}
