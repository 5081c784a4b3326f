package tests

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// tourService is a Service of the tour. Its holder is n1 or n2, and its backend is on n3.
type tourService struct {
	name       string
	pool       func(*v1alpha1.VIPPoolSpec) // nil: the pool for BGP
	seesClient bool
	addresses  []netip.Addr
}

func poolWith(forwarding v1alpha1.Forwarding) func(*v1alpha1.VIPPoolSpec) {
	return func(spec *v1alpha1.VIPPoolSpec) {
		spec.Forwarding = forwarding
		if forwarding == v1alpha1.ForwardDirect || forwarding == v1alpha1.ForwardTunnel {
			spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, NodeSelector: scenario.NodesNamed("n3"), Port: 8080}
		}
	}
}

// TestTour uses each part of the kernel once, in both families. The test is for slow guests, so it has no
// time limits. It leaves its Services behind.
func TestTour(t *testing.T) {
	if os.Getenv("FAIRLEAD_TOUR") == "" {
		t.Skip("needs a lab of its own: run make test-debian-kernels")
	}
	s, ctx := connect(t)
	// Between veths nobody computes or verifies a checksum. Now the bridge finishes what nodes leave to their device.
	must(t, s.Exec(ctx, "fabric", cluster.Stdio{}, "sh", "-ec",
		"for port in /sys/class/net/br0/brif/*; do ethtool -K ${port##*/} tx off; done"))
	stops := setUpTour(t, s)
	for _, stop := range stops {
		t.Run(stop.name, func(t *testing.T) { stop.checkAnswers(t, s) })
	}
	t.Run("test, check and report", func(t *testing.T) { runReadOnlyCommands(t, s) })
	t.Run("loss of power", func(t *testing.T) {
		holder, err := s.Holder(withTimeout(t.Context(), t), stops[0].addresses[0], "")
		must(t, err)
		must(t, s.Fault(t.Context(), cluster.PowerOff, holder))
		for _, stop := range stops {
			stop.checkAnswers(t, s)
		}
	})
	log, err := s.Output(t.Context(), "fabric", "dmesg")
	must(t, err)
	for _, line := range regexp.MustCompile(`.*(WARNING:|BUG:|csum failure|blocked for more than).*`).FindAllString(log, -1) {
		t.Errorf("the kernel says: %s", line)
	}
}

func setUpTour(t *testing.T, s *scenario.Scenario) []*tourService {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	_, err := s.AddPod(ctx, cluster.Pod{
		Name: "tour", Namespace: scenario.Namespace, Node: "n3", Labels: map[string]string{"app": "tour"},
		Listen: []string{"http:8080"},
	})
	must(t, err)
	s.Nginx(t, "tour")
	s.Serve(t, "n3", "http:8080")
	s.AddRelays(t)
	s.CreateBGPPoolAndPeer(t, nil)
	must(t, s.ChangePool(ctx, "edge", scenario.OnNodes("n1", "n2")))
	s.StartRouterForTest(t, "router", routerConfig(t))
	stops := []*tourService{
		{name: "masquerade", pool: poolWith(v1alpha1.ForwardMasquerade)},
		{name: "transparent", pool: poolWith(v1alpha1.ForwardTransparent), seesClient: true},
		{name: "direct", pool: poolWith(v1alpha1.ForwardDirect), seesClient: true},
		{name: "tunnel", pool: poolWith(v1alpha1.ForwardTunnel), seesClient: true},
		{name: "service-proxy", pool: byServiceProxy},
		{name: "relay", pool: func(spec *v1alpha1.VIPPoolSpec) { spec.Scheduler = "lblc" }, seesClient: true},
		{name: "bgp", seesClient: true}, // BGP pools are Transparent by default
	}
	for _, stop := range stops {
		annotations, target := map[string]string{viprequest.AnnotationPool: "edge"}, int32(8080)
		if stop.pool != nil {
			annotations[viprequest.AnnotationPool] = s.TemporaryPool(t, scenario.OnNodes("n1", "n2"), stop.pool)
		}
		if stop.name == "relay" {
			annotations[viprequest.AnnotationProxyProtocol], target = "v2", scenario.ProxyProtocolPort
		}
		_, err := s.CreateService(ctx, scenario.Service(stop.name, func(service *corev1.Service) {
			service.Annotations, service.Spec.Selector = annotations, map[string]string{"app": "tour"}
			service.Spec.Ports = []corev1.ServicePort{{Name: "http", Port: 8080, TargetPort: intstr.FromInt32(target)}}
		}))
		must(t, err)
		mode := corev1.LoadBalancerIPModeProxy
		if stop.name == "service-proxy" {
			mode = corev1.LoadBalancerIPModeVIP
		}
		stop.addresses, err = s.AddressesIn(ctx, mode, stop.name, 2)
		must(t, err)
	}
	return stops
}

// checkAnswers waits until a client behind the router gets an answer, and the backend sees the right source IP.
func (stop *tourService) checkAnswers(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, vip := range stop.addresses {
		client := s.HostAddress(t, "far", vip.Is4()).String()
		must(t, scenario.Until(ctx, func() error {
			answer, err := s.Output(ctx, "far", "curl", "-gsSf", "-m", "5", scenario.URL(vip, 8080))
			fields := strings.Fields(answer)
			if err == nil && (len(fields) < 2 || (fields[1] == client) != stop.seesClient) {
				err = fmt.Errorf("%s answers %q; the backend should see the client: %t", vip, answer, stop.seesClient)
			}
			return err
		}))
	}
}

// runReadOnlyCommands runs the commands that only look. They must pass, and load no module.
func runReadOnlyCommands(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	loaded := func() string {
		out, err := s.Output(t.Context(), "fabric", "ls", "/sys/module")
		must(t, err)
		return out
	}
	before := loaded()
	ctx := withTimeout(t.Context(), t)
	for _, args := range [][]string{
		{"test", "masquerade"}, {"test", "transparent"}, {"test", "relay"},
		{"report", "--file", filepath.Join(t.TempDir(), "report.tar.gz")},
	} {
		must(t, scenario.Until(ctx, func() error {
			_, _, err := runPlugin(ctx, t, args...)
			return err
		}))
	}
	t.Log(runSpeaker(t, s, "n3", "check"))
	if after := loaded(); after != before {
		t.Errorf("the modules were:\n%s\nand are:\n%s", before, after)
	}
}
