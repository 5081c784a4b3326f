package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// printedRouterConfig returns what router-config prints, once it has no doubts.
func printedRouterConfig(t *testing.T, args ...string) (config string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		out, doubts, err := runPlugin(ctx, t, append([]string{"router-config", "--asn", fmt.Sprint(routerASN)}, args...)...)
		config = out
		if doubts != "" {
			return errors.New(doubts)
		}
		return err
	}))
	return config
}

// applyRouterConfig gives what router-config prints to a running router, which must accept every line.
func applyRouterConfig(t *testing.T, router *scenario.Router, args ...string) {
	t.Helper()
	ctx, config := withTimeout(t.Context(), t), printedRouterConfig(t, args...)
	var out strings.Builder
	err := router.Exec(ctx, router.Host, cluster.Stdio{In: strings.NewReader(config), Out: &out},
		"sh", "-c", "cat >/run/frr/pasted && vtysh -f /run/frr/pasted 2>&1")
	if err != nil || strings.Contains(out.String(), "% ") && strings.Contains(out.String(), "line ") {
		t.Fatalf("the router refuses the configuration: %v\n%s", err, &out)
	}
}

// replaceRouterConfig is like paste, and also removes what the router's running configuration no longer needs.
func replaceRouterConfig(t *testing.T, router *scenario.Router) {
	t.Helper()
	running, err := router.Show(t.Context(), "show running-config")
	must(t, err)
	file := t.TempDir() + "/running"
	must(t, os.WriteFile(file, []byte(running), 0o600))
	applyRouterConfig(t, router, "--running", file)
}

// sessionCounts returns for each neighbor of FRR how often its session was established and dropped.
func sessionCounts(t *testing.T, router *scenario.Router) []string {
	t.Helper()
	neighbors, err := router.Show(withTimeout(t.Context(), t), "show bgp neighbors")
	must(t, err)
	return regexp.MustCompile(`Connections established \d+; dropped \d+`).FindAllString(neighbors, -1)
}

// TestARouterTakesItsConfigurationAgain after a family, pools and nodes came and went. The sessions and the
// routes that stay must not be interrupted.
func TestARouterTakesItsConfigurationAgain(t *testing.T) {
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, func(spec *v1alpha1.BGPPeerSpec) {
		longHoldTime(spec)
		spec.NodeSelector = scenario.NodesNamed("n1", "n2")
	})
	setAddresses := func(addresses ...v1alpha1.AddressRange) {
		must(t, s.ChangePool(ctx, "edge", func(spec *v1alpha1.VIPPoolSpec) { spec.Addresses = addresses }))
	}
	setNodes := func(names string) {
		_, err := s.Fairlead.FairleadV1alpha1().BGPPeers().Patch(ctx, "fabric", types.MergePatchType, []byte(
			`{"spec":{"nodeSelector":{"matchExpressions":[{"key":"kubernetes.io/hostname","operator":"In","values":[`+
				names+`]}]}}}`), metav1.PatchOptions{})
		must(t, err)
	}
	setAddresses("198.51.100.0/28")
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	setAddresses("198.51.100.0/28", "fd51::/124")
	addresses := allProtocolsService(t, s, "again", "n1")
	slices.SortFunc(addresses, netip.Addr.Compare)
	four, six := addresses[:1], addresses[1]
	must(t, router.WaitForHops(ctx, 2, four...))
	waitUntilClientSeen(t, s, "far", four[0], 1)
	waitForAllURLs(t, s, "far", udpURLs(four))
	before := sessionCounts(t, router) // FRR may reset a session while it starts

	retryOnStall(t, func() error {
		seen := probeURLsDuring(t, s, "far", udpURLs(four), requestTimeout, func(ctx context.Context) error {
			setAddresses("198.51.100.0/28", "fd51::/124")
			setNodes(`"n1","n2","n3"`)
			applyRouterConfig(t, router)
			must(t, router.WaitForHops(ctx, 3, addresses...))
			s.WaitForAnswer(t, "far", six, 80)
			applyRouterConfig(t, router)
			setAddresses("198.51.100.0/28") // the Service retains its address, and the router must refuse it
			applyRouterConfig(t, router)
			return router.WaitForHops(ctx, 0, six)
		})
		setNodes(`"n1","n2"`)
		replaceRouterConfig(t, router)
		must(t, router.WaitForHops(ctx, 2, four...))
		return checkNoLoss(seen)
	})
	running, err := router.Show(ctx, "show running-config", "show bgp neighbors")
	must(t, err)
	if strings.Contains(running, "10.87.0.3") || strings.Count(running, "\nip prefix-list ") != 1 {
		t.Errorf("want only n1 and n2, and one list for IPv4:\n%s", running)
	}
	if after := sessionCounts(t, router); len(before) != 2 || !slices.Equal(after, before) {
		t.Errorf("the sessions of n1 and n2 had %q, and have %q", before, after)
	}
}

// runWithCleanup runs a script on some hosts, and another one at the end of the test. $1 is the number of a node,
// or 254.
func runWithCleanup(t *testing.T, s *scenario.Scenario, script, undo string, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		number := "254"
		if slices.Contains(everyNode, host) {
			number = host[1:]
		}
		_, err := s.Output(t.Context(), host, "sh", "-ec", script, "sh", number)
		must(t, err)
		t.Cleanup(func() {
			_, err := s.Output(context.Background(), host, "sh", "-ec", undo, "sh", number)
			must(t, err)
		})
	}
}

// routerTopology is a way in which the nodes reach a router.
type routerTopology struct {
	name, host string
	router     v1alpha1.RouterAddress
	source     string // interface
	args       []string
	prepare    func(*testing.T)
}

// TestTheConfigurationFitsTheRoutersPlace pastes it twice into an empty router. All sessions, their BFD and
// their routes must come up.
func TestTheConfigurationFitsTheRoutersPlace(t *testing.T) {
	soakOnly(t, "starts a router for each place")
	s, _ := connect(t)
	s.NamedPool(t, "edge", func(pool *v1alpha1.VIPPool) {
		pool.Spec.Announce, pool.Spec.BGPPeers = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, []string{"place"}
		pool.Spec.Aggregate = &v1alpha1.Aggregate{IPv4Length: 28}
	}, "198.51.100.0/27")
	must(t, s.AddWebPods(t.Context(), "place", "n1"))
	exposePods(t, s, scenario.Service("place", scenario.IPv4Only, func(svc *corev1.Service) {
		svc.Annotations = map[string]string{viprequest.AnnotationPool: "edge"}
	}), 1, 1)
	for _, place := range []routerTopology{
		{"some hops away", "far", "10.88.0.2", "", nil, func(*testing.T) {}},
		{"on a second network", "router", "10.99.0.254", "", nil, func(t *testing.T) {
			runWithCleanup(t, s, "ip link add link eth0 name second up type vlan id 100; ip addr add 10.99.0.$1/24 dev second",
				"ip link delete second", "router", "n1", "n2", "n3")
		}},
		{"link-local", "router", "fe80::254%eth0", "", []string{"--interface", "eth0"}, func(t *testing.T) {
			runWithCleanup(t, s, "ip addr add fe80::$1/64 dev eth0 nodad", "ip addr delete fe80::$1/64 dev eth0", "router")
		}},
		{"on a link without IPv4", "router", "fe80::254%bare", "", []string{"--interface", "bare"}, func(t *testing.T) {
			runWithCleanup(t, s, "ip link add link eth0 name bare type vlan id 100; ip link set bare addrgenmode none up; "+
				"ip addr add fe80::$1/64 dev bare nodad", "ip link delete bare", "router", "n1", "n2", "n3")
		}},
		{"reached from loopback addresses", "router", "10.87.254.1", "lo", nil, func(t *testing.T) {
			runWithCleanup(t, s, "ip addr add 10.98.0.$1/32 dev lo", "ip addr delete 10.98.0.$1/32 dev lo", everyNode...)
			runWithCleanup(t, s, "for n in 1 2 3; do ip route add 10.98.0.$n via 10.87.0.$n; done",
				"ip route flush root 10.98.0.0/24", "router")
		}},
	} {
		t.Run("FRR "+place.name, func(t *testing.T) { place.checkFRR(t, s) })
		t.Run("BIRD "+place.name, func(t *testing.T) { place.checkBIRD(t, s) })
	}
}

// createPeer prepares the place, and creates a BGPPeer for its router.
func (place routerTopology) createPeer(t *testing.T, s *scenario.Scenario) {
	place.prepare(t)
	s.CreateBGPPeer(t, "place", func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses, spec.SourceInterface, spec.BFD = []v1alpha1.RouterAddress{place.router}, place.source, true
	})
}

func (place routerTopology) checkFRR(t *testing.T, s *scenario.Scenario) {
	ctx := withTimeout(t.Context(), t)
	place.createPeer(t, s)
	router := s.StartRouterForTest(t, place.host, "")
	for range 2 {
		applyRouterConfig(t, router, place.args...)
		waitForSessions(t, s, "place", "3/3", "")
		must(t, router.WaitForBFD(ctx, 3))
		must(t, scenario.Until(ctx, func() error {
			out, err := router.Show(ctx, "show bgp ipv4 unicast 198.51.100.0/28")
			if err == nil && strings.Count(out, "valid, external, multipath") != 3 {
				err = fmt.Errorf("the router does not use three paths:\n%s", out)
			}
			return err
		}))
	}
	if place.host == "router" {
		s.WaitForAnswer(t, "far", netip.MustParseAddr("198.51.100.0"), 80)
	}
}
