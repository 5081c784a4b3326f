package main

import (
	"strings"
	"testing"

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
