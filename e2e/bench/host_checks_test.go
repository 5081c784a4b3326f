package bench

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// trackedVIP is an address that follows the web server of n1 or n2.
type trackedVIP struct {
	program, address string
	weight           int
}

var trackedVIPs = []trackedVIP{
	{"keepalived", "10.87.242.1", 0}, {"fairlead-lb", "10.87.242.2", 0},
	{"keepalived", "10.87.242.3", -10}, {"fairlead-lb", "10.87.242.4", -10},
}

func (v trackedVIP) url() string { return scenario.URL(netip.MustParseAddr(v.address), 80) }

// trackingFiles returns the files of both programs, with the same command, interval and counts.
func trackingFiles(priority int) (keepalivedConf, lbYAML string) {
	const command = "/usr/bin/curl -so /dev/null http://127.0.0.1/"
	lbYAML = "hosts: [10.87.0.1, 10.87.0.2]\nvips:\n"
	for i, vip := range trackedVIPs {
		if vip.program == "fairlead-lb" {
			lbYAML += fmt.Sprintf("- {address: %s, priorities: {10.87.0.1: 101}, preempt: true, hostChecks: "+
				"[{command: [%s], intervalSeconds: 1, fall: 2, weight: %d}]}\n", vip.address, strings.ReplaceAll(command, " ", ", "), vip.weight)
			continue
		}
		keepalivedConf += fmt.Sprintf("vrrp_script web%d {\n script %q\n user root\n interval 1\n fall 2\n weight %d\n}\n"+
			"vrrp_instance web%[1]d {\n interface eth0\n virtual_router_id 6%[1]d\n advert_int 1\n priority %[4]d\n"+
			" virtual_ipaddress {\n  %s\n }\n track_script {\n  web%[1]d\n }\n}\n", i, command, vip.weight, priority, vip.address)
	}
	return keepalivedConf, lbYAML
}

// BenchmarkDeadServer measures the longest time without an answer after the holder's own server has died. keepalived
// and fairlead-lb run on the same two hosts, and follow the same server.
func BenchmarkDeadServer(b *testing.B) {
	s, _ := connectForFailover(b)
	s.Serve(b, "n2", "http:80")
	for i, host := range []string{"n1", "n2"} {
		keepalivedConf, lbYAML := trackingFiles(101 - i)
		runKeepalived(b, s, host, "", keepalivedConf)
		s.StartBalancerForTest(b, host, "/run/lb.yaml", lbYAML)
	}
	gaps := map[string][]time.Duration{}
	for range failoverRuns(b) {
		for _, seen := range probeDeadServer(b, s) {
			progress("%s: no answer for %.0f ms (longest pause of the probe %.0f ms)", seen.URL, seen.LongestGapMS, seen.LongestPauseMS)
			gaps[seen.URL] = append(gaps[seen.URL], time.Duration(seen.LongestGapMS*float64(time.Millisecond)))
		}
	}
	for _, vip := range trackedVIPs {
		b.Run(fmt.Sprintf("weight=%d/of=%s", vip.weight, vip.program), func(b *testing.B) {
			for b.Loop() {
				reportDurations(b, gaps[vip.url()])
			}
		})
	}
}

// probeDeadServer starts the server of n1, lets all VIPs return there, and ends the server.
func probeDeadServer(b *testing.B, s *scenario.Scenario) []cluster.ProbeSummary {
	b.Helper()
	ctx := withTimeout(b.Context(), b)
	server := s.Serve(b, "n1", "http:80")
	var urls []string
	for _, vip := range trackedVIPs {
		urls = append(urls, vip.url())
		must(b, scenario.Until(ctx, func() error {
			if answer := s.WaitForAnswer(b, "client", netip.MustParseAddr(vip.address), 80); !strings.HasPrefix(answer, "n1 ") {
				return fmt.Errorf("%s is answered by %q, want n1", vip.address, answer)
			}
			return nil
		}))
	}
	probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{Every: 50 * time.Millisecond}, urls...)
	must(b, err)
	must(b, scenario.Until(ctx, probe.Up))
	time.Sleep(2*time.Second + rand.N(time.Second)) // the server dies anywhere between two checks
	server.Stop()
	time.Sleep(time.Second) // all VIPs have failed by now
	must(b, scenario.Until(ctx, probe.Up))
	summaries, err := probe.Stop()
	must(b, err)
	return summaries
}
