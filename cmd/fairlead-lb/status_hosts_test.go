package main

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/standalone"
)

func TestStatusChoosesTheAdviceForAnotherHost(t *testing.T) {
	for name, test := range map[string]struct {
		host           standalone.HostStatus
		want, ruledOut string
	}{
		"different files": {standalone.HostStatus{Heard: true}, "ssh 192.0.2.2 cat /etc/lb.yaml | diff /etc/lb.yaml -", "copy"},
		"never heard":     {standalone.HostStatus{}, "same LAN", "different"},
		"has stopped":     {standalone.HostStatus{Heard: true, SameFile: true, SilentSeconds: 9}, "is running on 192.0.2.2", "same LAN"},
		"one direction":   {standalone.HostStatus{Heard: true, SameFile: true, Deaf: true}, "Allow UDP port 7476", "is running"},
		"not tested":      {standalone.HostStatus{Heard: true, SameFile: true}, "run: fairlead-lb test", "kubectl"},
		"healthy":         {standalone.HostStatus{Heard: true, SameFile: true}, "the same", "heartbeats"},
	} {
		test.host.Address = "192.0.2.2"
		var text strings.Builder
		if err := writeStatus(&text, standalone.Status{File: "/etc/lb.yaml", Port: 7476, Hosts: []standalone.HostStatus{test.host}}); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), test.want) || strings.Contains(text.String(), test.ruledOut) {
			t.Errorf("%s: want %q and not %q in\n%s", name, test.want, test.ruledOut, &text)
		}
	}
}

func TestStatusNamesAnIneligibleHostOnceForAllItsVIPs(t *testing.T) {
	lb2 := standalone.IneligibleHost{Host: "lb2", Cause: "it has no interface", Remedy: "add one"}
	status := standalone.Status{VIPs: []standalone.VIPStatus{
		{Address: "192.0.2.10", Holder: "lb1", IneligibleHosts: []standalone.IneligibleHost{lb2}},
		{Address: "192.0.2.11", Holder: "lb1"},
		{Address: "192.0.2.12", Holder: "lb1", IneligibleHosts: []standalone.IneligibleHost{lb2}},
		{Address: "192.0.2.13", Why: lb2.String(), IneligibleHosts: []standalone.IneligibleHost{lb2}},
	}}
	const want = "192.0.2.10, 192.0.2.12: host lb2 cannot hold the VIP, because it has no interface. Add one"
	if err := checkAllEligible(status); err == nil || err.Error() != want {
		t.Errorf("the error is %v", err)
	}
}

func TestStatusDoesNotGuessIfARouterIsBetweenTheHosts(t *testing.T) {
	status := standalone.Status{Hosts: []standalone.HostStatus{{Address: "192.0.2.2"}}, Problems: []standalone.Problem{{Code: reason.RouterBetween.Code}}}
	var text strings.Builder
	if err := writeStatus(&text, status); err != nil || strings.Contains(text.String(), "UDP port") || checkNoFault(status) == nil {
		t.Errorf("error %v, output\n%s", err, &text)
	}
}
