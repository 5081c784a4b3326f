package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestNodesThatDoNotAnnounceReachARoutedAddress has a stateful gateway, which drops the connections of which it sees only one
// direction.
func TestNodesThatDoNotAnnounceReachARoutedAddress(t *testing.T) {
	s, _ := connect(t)
	skipIfIsolated(t, s)
	waitUntilAllAnswered(t, s, behindStatefulGateway(t, s, "n3"), "far", "n3", "beside-2")
}

// TestRestingNodesReachARoutedAddress also switches off the announcer that the resting node uses.
func TestRestingNodesReachARoutedAddress(t *testing.T) {
	s, ctx := connect(t)
	skipUnlessFiveNodes(t, s)
	skipIfIsolated(t, s)
	addresses := behindStatefulGateway(t, s, "n5")
	waitUntilResting(t, s, "n5")
	waitUntilAllAnswered(t, s, addresses, "far", "n5", "beside-2")

	nextHop := func(ctx context.Context) (node string, err error) {
		route, err := s.Output(ctx, "n5", "ip", "route", "get", addresses[0].String())
		for _, node := range []string{"n1", "n2"} {
			if strings.Contains(route, "via "+s.HostAddress(t, node, true).String()+" ") {
				return node, nil
			}
		}
		return "", errors.Join(err, fmt.Errorf("the route of n5 is %q, want one via n1 or n2", route))
	}
	dead, err := nextHop(ctx)
	must(t, err)
	must(t, s.Fault(ctx, cluster.PowerOff, dead))
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		must(t, s.Fault(ctx, cluster.PowerOn, dead))
		must(t, scenario.Until(ctx, func() error { return s.CheckBooted(ctx, dead) }))
	})
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		node, err := nextHop(ctx)
		if node == dead {
			return fmt.Errorf("the route of n5 still leads to %s", dead)
		}
		return err
	}))
	waitUntilAllAnswered(t, s, addresses, "n5", "beside-2")
}

// behindStatefulGateway creates a Service that n1 and n2 announce. Its pods are on n3 and on a client node, whose own routes
// to the VIPs lead to the router.
func behindStatefulGateway(t *testing.T, s *scenario.Scenario, client string) []netip.Addr {
	t.Helper()
	s.CreateBGPPoolAndPeer(t, longHoldTime)
	must(t, s.ChangePool(t.Context(), "edge", scenario.OnNodes("n1", "n2")))
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	runShellWithCleanup(t, s, "router", `nft 'table inet stateful { chain forward { type filter hook forward priority 0; ct state invalid drop; }; }'`,
		"nft delete table inet stateful")
	routes := fmt.Sprintf("ip route $1 198.51.100.0/28 via %s; ip route $1 fd51::/124 via %s",
		s.HostAddress(t, "router", true), s.HostAddress(t, "router", false))
	runShellWithCleanup(t, s, client, "set -- add; "+routes, "set -- delete; "+routes)
	addresses := webService(t, s, "beside", "n3", client)
	must(t, router.WaitForHops(withTimeout(t.Context(), t), 2, addresses...))
	return addresses
}

// waitUntilAllAnswered waits until twelve connections in a row get an answer, for each client and address.
func waitUntilAllAnswered(t *testing.T, s *scenario.Scenario, addresses []netip.Addr, clients ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, addr := range addresses {
		for _, client := range clients {
			must(t, scenario.Until(ctx, func() error {
				_, _, err := sendRequests(ctx, s, client, addr, 12)
				return err
			}))
		}
	}
}
