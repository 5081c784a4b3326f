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
