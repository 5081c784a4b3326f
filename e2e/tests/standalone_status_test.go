package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// waitForBalancer waits until the status of fairlead-lb on a host passes a check, and returns that status.
func waitForBalancer(t *testing.T, s *scenario.Scenario, host, want string, check func(standalone.Status) bool) (status standalone.Status) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		out, failed := s.Output(ctx, host, "fairlead-lb", "status", "-o", "json") // it also fails while a VIP has a problem
		status = standalone.Status{}
		if err := json.Unmarshal([]byte(out), &status); err != nil {
			return errors.Join(failed, err)
		}
		if !check(status) {
			return fmt.Errorf("waiting for %s, but the status of %s is:\n%s", want, host, out)
		}
		return nil
	}))
	return status
}

// waitForBalancedVIP is like waitForBalancer, for one VIP.
func waitForBalancedVIP(
	t *testing.T, s *scenario.Scenario, host, address, want string, check func(standalone.VIPStatus) bool,
) standalone.VIPStatus {
	t.Helper()
	var found standalone.VIPStatus
	waitForBalancer(t, s, host, want+" at VIP "+address, func(status standalone.Status) bool {
		return slices.ContainsFunc(status.VIPs, func(vip standalone.VIPStatus) bool {
			found = vip
			return vip.Address == address && check(vip)
		})
	})
	return found
}

// waitUntilPeersSeen waits until some hosts hear all hosts of their file, and all have the same file.
func waitUntilPeersSeen(t *testing.T, s *scenario.Scenario, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		waitForBalancer(t, s, host, "all hosts to hear each other", func(status standalone.Status) bool {
			return len(status.Hosts) > 1 && !slices.ContainsFunc(status.Hosts, func(other standalone.HostStatus) bool {
				return !other.Heard || other.Deaf || !other.SameFile || other.SilentSeconds > 1
			})
		})
	}
}

// waitForReportedHolder waits until the status of a host shows the holder of a VIP.
func waitForReportedHolder(t *testing.T, s *scenario.Scenario, host string, addr netip.Addr, holder string) {
	t.Helper()
	waitForBalancedVIP(t, s, host, addr.String(), "holder "+holder, func(vip standalone.VIPStatus) bool { return vip.Holder == holder })
}

// allHostsFail reports whether a VIP keeps its holder, although no host passes its checks.
func allHostsFail(vip standalone.VIPStatus) bool {
	isFit := func(host standalone.HostChecksStatus) bool { return host.Reason == "" }
	return vip.Holder != "" && vip.Failing != "" && len(vip.HostChecks) > 1 && !slices.ContainsFunc(vip.HostChecks, isFit)
}

// TestAllHostsReportAStandbyThatCouldNotTakeOver gives only the standby a wrong interface name, and then corrects it.
func TestAllHostsReportAStandbyThatCouldNotTakeOver(t *testing.T) {
	s, _ := connect(t)
	const (
		file    = "{hosts: [10.87.0.1, 10.87.0.2], vips: [{address: 10.87.120.58, interfaces: [%s]}]}"
		status  = "fairlead-lb status 2>&1; echo status $?"
		check   = "fairlead-lb check /run/lb.yaml; echo status $?"
		metrics = "curl -sS -m 30 http://127.0.0.1:7474/metrics"
		metric  = "\nfairlead_lb_vips_with_ineligible_host "
	)
	hosts := []string{"n1", "n2"}
	s.StartBalancerForTest(t, "n1", "/run/lb.yaml", fmt.Sprintf(file, "eth0"))
	s.StartBalancerForTest(t, "n2", "/run/lb.yaml", fmt.Sprintf(file, "absent0"))
	for _, host := range hosts {
		waitForReportedHolder(t, s, host, netip.MustParseAddr("10.87.120.58"), "n1")
		waitForOutput(t, s, host, status, "host n2 cannot hold the VIP, because interface absent0")
		waitForOutput(t, s, host, status, "status 1")
		waitForOutput(t, s, host, metrics, metric+"1")
	}
	waitForOutput(t, s, "n2", check, "add eth0 to the VIP's field")

	writeFileOnHost(t, s, "n2", "/run/lb.yaml", "644", fmt.Sprintf(file, "absent0, eth0"))
	for _, host := range hosts {
		waitForOutput(t, s, host, status, "status 0")
		waitForOutput(t, s, host, metrics, metric+"0")
	}
}
