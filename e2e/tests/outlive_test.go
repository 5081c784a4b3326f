package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// TestConnectionsOutliveTheirHolder moves a VIP to another node and back. Connections to a backend
// on a node must survive.
func TestConnectionsOutliveTheirHolder(t *testing.T) {
	s, _ := connect(t)
	s.Serve(t, "n3", "tcp:9000")
	for _, forwarding := range []v1alpha1.Forwarding{
		v1alpha1.ForwardMasquerade, v1alpha1.ForwardDirect, v1alpha1.ForwardTunnel,
	} {
		t.Run(string(forwarding), func(t *testing.T) {
			s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
				spec.NodeSelector, spec.Forwarding = scenario.NodesNamed("n1", "n2"), forwarding
				spec.Backends = &v1alpha1.Backends{
					Kind: v1alpha1.BackendNodes, Port: 9000,
					NodeSelector: scenario.NodesNamed("n3"),
				}
			})
			addresses := webServiceWith(t, s, "outlive-"+strings.ToLower(string(forwarding)),
				func(svc *corev1.Service) {
					svc.Spec.Ports = []corev1.ServicePort{
						{Name: "lines", Port: 9000, TargetPort: intstr.FromInt32(9000)},
					}
				})
			for _, addr := range addresses {
				waitForListener(t, s, addr)
				var open []*connection
				for _, host := range []string{"client", "far", "client", "far"} {
					c, _ := openConnection(t, s, host, addr, 9000)
					open = append(open, c)
				}
				for range 2 {
					moveAway(t, s, addr)
					for _, c := range open {
						if server := c.mustAsk(); server != "n3" {
							t.Errorf("VIP %s was answered by %s in a connection to n3", addr,
								server)
						}
					}
				}
			}
		})
	}
}

// holdConnections holds connections from the client to port 9000 of an address.
func holdConnections(
	t *testing.T, s *scenario.Scenario, addr netip.Addr, connections int, most time.Duration,
) (end func() load.Result) {
	t.Helper()
	return s.HoldConnections(t, "client", netip.AddrPortFrom(addr, 9000), connections, most)
}

// waitForListener waits until port 9000 of an address answers a line.
func waitForListener(t *testing.T, s *scenario.Scenario, addr netip.Addr) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		_, err := s.Output(ctx, "client", "bash", "-c",
			fmt.Sprintf("timeout 1 bash -c 'exec 3<>/dev/tcp/%s/9000; echo >&3; read <&3'", addr))
		return err
	}))
}
