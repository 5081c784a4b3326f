package tests

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestMovesBesideLoadFromEverywhere moves an address from node to node, FAIRLEAD_MOVES times.
// Meanwhile a client, every node and a pod on every node send requests by all protocols, 110 a
// second in total. So a new holder soon meets connections from ports that it uses as a client
// itself.
func TestMovesBesideLoadFromEverywhere(t *testing.T) {
	skipUnlessQuiet(t)
	s, _ := connect(t)
	s.TemporaryPool(t)
	c := newLabVariant(t, s)
	if c.proxyDeletesServices() {
		t.Skip("kube-proxy deletes the IPVS services again and again: " +
			"requests fail without any move")
	}
	moves := scenario.EnvNumber(t, "FAIRLEAD_MOVES", len(c.nodes))
	for _, addr := range c.addresses {
		t.Run(familyName(addr), func(t *testing.T) {
			retryOnStall(t, func() error {
				probes := c.probeFromEverywhere(t, addr)
				for range moves {
					ctx := withTimeout(t.Context(), t)
					node, err := s.Holder(ctx, addr, "")
					must(t, err)
					must(t,
						s.MoveTo(ctx, addr, c.nodes[(slices.Index(c.nodes, node)+1)%len(c.nodes)]))
					_, err = s.Holder(ctx, addr, node)
					must(t, err)
					must(t, scenario.Until(ctx, func() error {
						return checkNotBound(ctx, s, node, addr)
					}))
					// Clients send requests during the move and after the move.
					time.Sleep(5 * time.Second)
				}
				must(t, s.MoveTo(t.Context(), addr, ""))
				return stopProbes(t, probes, moves)
			})
		})
	}
}

// probeFromEverywhere probes every port of an address from the client, from every node and from
// the pods there. It waits until all ports have answered all hosts, and returns the probes by
// host.
func (c *labVariant) probeFromEverywhere(
	t *testing.T, addr netip.Addr,
) map[string]*cluster.Probe {
	t.Helper()
	ctx := t.Context()
	hosts := append([]string{"client"}, c.nodes...)
	for i := range c.nodes {
		hosts = append(hosts, fmt.Sprintf("matrix-%d", i+1))
	}
	probes := map[string]*cluster.Probe{}
	for _, host := range hosts {
		settle := cluster.ProbeOptions{
			Every: 100 * time.Millisecond, Timeout: 2 * time.Second, UntilAnswer: true,
			For: scenario.Timeout,
		}
		_, err := c.probePorts(ctx, host, settle, addr)
		must(t, err)
		probes[host], err = c.Probe(ctx, host, cluster.ProbeOptions{Every: 250 * time.Millisecond,
			Timeout: 4 * time.Second}, portURLs(addr)...)
		must(t, err)
	}
	return probes
}

// stopProbes stops the probes. It returns an error if a URL lost more than one request per move.
// One lost request is normal, because a move breaks the request in flight: the pod sees the old
// holder as the client.
func stopProbes(t *testing.T, probes map[string]*cluster.Probe, moves int) (err error) {
	t.Helper()
	for _, host := range slices.Sorted(maps.Keys(probes)) {
		summaries, stopped := probes[host].Stop()
		must(t, stopped)
		for _, seen := range summaries {
			t.Logf("%s from %s: %d of %d requests failed: %v", seen.URL, host, seen.Failed,
				seen.Sent, seen.Why)
			if seen.Failed > moves {
				err = errors.Join(err,
					fmt.Errorf("%s: %d of %d requests from %s failed in %d moves, "+
						"the first at %s, for %.0f ms: %v",
						seen.URL, seen.Failed, seen.Sent, host, moves, seen.FirstFailed,
						seen.FailedForMS, seen.Why))
			}
		}
	}
	return err
}
