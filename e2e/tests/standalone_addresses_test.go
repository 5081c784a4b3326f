package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// TestTheAddressOfAnotherMachineIsLeftAlone lists the address of a machine that serves none of the
// VIP's ports. The other VIP has no ports at all.
func TestTheAddressOfAnotherMachineIsLeftAlone(t *testing.T) {
	soakOnly(t, "waits longer than for a dead host")
	s, ctx := connect(t)
	vips := []netip.Addr{
		netip.MustParseAddr("10.87.120.11"), netip.MustParseAddr("fd87::120:11"),
	}
	mac, err := s.Output(ctx, foreignHost, "cat", "/sys/class/net/eth0/address")
	must(t, err)
	for _, vip := range vips {
		addForeignAddress(t, s, vip)
	}
	text := fmt.Sprintf("hosts: [\"10.87.0.1,fd87::1\", \"10.87.0.2,fd87::2\"]\nvips:\n"+
		"- address: %s\n  frontends: [{port: 53, protocol: UDP, backends: {addresses: [10.87.0.3]}}]\n"+
		"- address: %s\n", vips[0], vips[1])
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/lb.yaml", text)
	}
	for _, host := range hosts {
		for _, addr := range vips {
			waitForBalancedVIP(t, s, host, addr.String(), "a conflict with "+mac, func(vip standalone.VIPStatus) bool {
				return vip.Holder == "" && strings.Contains(vip.Why, mac)
			})
		}
	}
	time.Sleep(10 * time.Second) // answers of a dead host count for 5 s
	for _, vip := range vips {
		for _, host := range hosts {
			must(t, checkNotBound(ctx, s, host, vip))
		}
		removeForeignAddress(t, s, vip)
		findHolder(t, s, vip, hosts...)
	}
}

// TestClientsFollowTheHolderAfterASplitLANHeals lets the switch separate the two hosts from each
// other, but not from the client. After the repair, the client may know the MAC address of the host
// that releases the VIP.
func TestClientsFollowTheHolderAfterASplitLANHeals(t *testing.T) {
	soakOnly(t, "waits for a client to ask again")
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.12")
	s.Serve(t, "n3", "http:8081")
	hosts := []string{"n1", "n2"}
	for _, host := range hosts {
		s.StartBalancerForTest(t, host, "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
	}
	s.WaitForAnswer(t, "client", vip, 80)
	isolate := func(ctx context.Context, state string) {
		t.Helper()
		for _, host := range hosts {
			_, err := s.Output(ctx, "fabric", "ip", "link", "set", "dev", "lan-"+host, "type",
				"bridge_slave", "isolated", state)
			must(t, err)
		}
	}
	isolate(ctx, "on")
	t.Cleanup(func() { isolate(context.Background(), "off") })
	for _, host := range hosts {
		waitForVIP(t, s, vip, host, []string{host})
	}
	probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URL(vip, 80))
	must(t, err)
	isolate(ctx, "off")
	findHolder(t, s, vip, hosts...)
	time.Sleep(10 * time.Second) // a client that is not told asks after 9 s or later
	summaries, err := probe.Stop()
	must(t, err)
	t.Logf("while the LAN healed: %+v", summaries[0])
	if gap := summaries[0].LongestGapMS; gap > 5000 {
		t.Errorf("the client got no answer for %.0f ms", gap)
	}
}

// TestAKilledProgramThatStartsAgainKeepsItsVIP kills the holder's program, and starts it at once, as
// systemd and docker do.
func TestAKilledProgramThatStartsAgainKeepsItsVIP(t *testing.T) {
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.13")
	s.Serve(t, "n3", "http:8081")
	hosts, balancers := []string{"n1", "n2"}, map[string]*scenario.Balancer{}
	for _, host := range hosts {
		balancers[host] = s.StartBalancerForTest(t, host, "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
	}
	s.WaitForAnswer(t, "client", vip, 80)
	retryOnStall(t, func() error { // a slow start loses the VIP to the other host
		waitUntilPeersSeen(t, s, hosts...)
		holder := findHolder(t, s, vip, hosts...)
		must(t, balancers[holder].Terminate(withTimeout(ctx, t), syscall.SIGKILL))
		balancers[holder] = s.StartBalancerForTest(t, holder, "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
		status := waitForBalancedVIP(t, s, holder, vip.String(), "a holder", func(vip standalone.VIPStatus) bool { return vip.Holder != "" })
		if now := findHolder(t, s, vip, hosts...); now != holder || !strings.Contains(status.Why, "before fairlead-lb restarted") {
			return fmt.Errorf("the new process on %s did not keep the VIP, which is on %s: %s", holder, now, status.Why)
		}
		return nil
	})
}
