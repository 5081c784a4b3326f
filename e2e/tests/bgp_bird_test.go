package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// birdScript gives the file on the standard input to BIRD, and starts BIRD unless it runs. bird.conf has what the
// comment at the top of that file asks for.
const birdScript = `set -e
mkdir -p /run/bird
cd /run/bird
cat >fairlead.conf
{ echo 'router id 192.0.2.254; log "/run/bird/log" all;'; sed -n 's/^#   protocol/protocol/p' fairlead.conf
  echo 'include "/run/bird/fairlead.conf";'; } >bird.conf
bird -p -c bird.conf
if [ -e pid ]; then birdc configure; else bird -c /run/bird/bird.conf -P /run/bird/pid; fi`

// startBIRD runs BIRD on a host for the time of a test. The function gives it what router-config prints.
func startBIRD(t *testing.T, s *scenario.Scenario, host string, args ...string) (router *scenario.Router, configure func()) {
	t.Helper()
	configure = func() {
		ctx := withTimeout(t.Context(), t)
		var out strings.Builder
		config := printedRouterConfig(t, append(args, "--format=bird")...)
		if err := s.Exec(ctx, host, cluster.Stdio{In: strings.NewReader(config), Out: &out, Err: &out}, "sh", "-c", birdScript); err != nil {
			t.Fatalf("BIRD refuses the configuration: %v\n%s\n%s", err, &out, config)
		}
	}
	configure()
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.Output(context.Background(), host, "sh", "-c", "birdc show protocols; birdc show route all; cat /run/bird/log")
			t.Logf("BIRD on %s:\n%s", host, out)
		}
		_, err := s.Output(context.Background(), host, "sh", "-c",
			"birdc down && while [ -e /run/bird/pid ]; do sleep 0.05; done; rm -r /run/bird")
		must(t, err)
	})
	return &scenario.Router{Scenario: s, Host: host}, configure
}

func TestBIRDIsARouter(t *testing.T) {
	s, ctx := connect(t)
	ctx = withTimeout(ctx, t)
	s.CreateBGPPoolAndPeer(t, longHoldTime)
	router, configure := startBIRD(t, s, "router")
	addresses := webService(t, s, "bird", "n1")
	slices.SortFunc(addresses, netip.Addr.Compare)
	must(t, router.WaitForHops(ctx, 3, addresses...))
	for _, addr := range addresses {
		s.WaitForAnswer(t, "far", addr, 80)
	}

	// The Service retains its IPv6 address, and the router must refuse it.
	must(t, s.ChangePool(ctx, "edge", func(spec *v1alpha1.VIPPoolSpec) { spec.Addresses = spec.Addresses[:1] }))
	configure()
	must(t, router.WaitForHops(ctx, 0, addresses[1]))
	must(t, router.WaitForHops(ctx, 3, addresses[0]))

	must(t, s.Fault(ctx, cluster.StopSpeaker, "n3"))
	time.Sleep(time.Second) // in which the route must stay
	hops, err := router.NextHops(ctx, addresses[0])
	must(t, errors.Join(err, s.Fault(ctx, cluster.StartSpeaker, "n3")))
	if len(hops) != 3 {
		t.Errorf("while a speaker restarts the router has the next hops %v, want three", hops)
	}
	waitForSessions(t, s, "fabric", "3/3", "")
}

// checkBIRD is check for BIRD.
func (place routerTopology) checkBIRD(t *testing.T, s *scenario.Scenario) {
	ctx := withTimeout(t.Context(), t)
	place.createPeer(t, s)
	router, _ := startBIRD(t, s, place.host, place.args...)
	waitForSessions(t, s, "place", "3/3", "")
	must(t, scenario.Until(ctx, func() error {
		out, err := router.Output(ctx, place.host, "sh", "-c", "birdc show bfd sessions; ip route show 198.51.100.0/28")
		if err == nil && (strings.Count(out, " Up ") != 3 || strings.Count(out, "via") != place.nextHopCount()) {
			err = fmt.Errorf("want three sessions of BFD, and %d next hops:\n%s", place.nextHopCount(), out)
		}
		return err
	}))
	if place.host == "router" {
		s.WaitForAnswer(t, "far", netip.MustParseAddr("198.51.100.0"), 80)
	}
}

// nextHopCount returns the number of next hops of the router. A far router reaches all nodes by one.
func (place routerTopology) nextHopCount() int {
	if place.host == "far" {
		return 1
	}
	return 3
}
