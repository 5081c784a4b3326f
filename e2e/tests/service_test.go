package tests

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
)

func familyName(addr netip.Addr) string {
	if addr.Is4() {
		return "IPv4"
	}
	return "IPv6"
}

func TestOnlyTheHolderHasTheAddressAndEveryNodeIsReadyToTakeIt(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	for _, addr := range webService(t, s, "holder", "n1") {
		s.WaitForAnswer(t, "client", addr, 80)
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		nodes, err := s.Nodes(ctx)
		must(t, err)
		for _, node := range nodes {
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				traces, err := scenario.FindKernelState(ctx, s.Cluster, node, addr)
				if err != nil {
					return err
				}
				want := fmt.Sprintf("[IPVS service %s nftables element %s]", addr, addr)
				if node == holder {
					want = fmt.Sprintf("[address %s IPVS service %s nftables element %s]", addr,
						addr, addr)
				}
				if got := fmt.Sprint(traces); got != want {
					return fmt.Errorf("node %s has %s, want %s (holder %s)", node, got, want,
						holder)
				}
				return nil
			}))
		}
	}
}

// TestALargeServiceDelaysNoOtherService creates a Service with as many ports as a pool allows by
// default, and many source ranges. The last port of the Service must answer. A Service that is created
// afterwards must answer, too.
func TestALargeServiceDelaysNoOtherService(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	const ports, networks = 100, 250
	large := func(service *corev1.Service) {
		nodePorts := false
		spec := &service.Spec
		scenario.IPv4Only(service)
		spec.AllocateLoadBalancerNodePorts = &nodePorts
		for i := range ports - 1 {
			port := corev1.ServicePort{Name: fmt.Sprintf("more-%d", i), Port: int32(1000 + i)}
			port.TargetPort = spec.Ports[0].TargetPort
			spec.Ports = append(spec.Ports, port)
		}
		spec.LoadBalancerSourceRanges = []string{"10.87.0.0/16"}
		for i := range networks - 1 {
			spec.LoadBalancerSourceRanges = append(spec.LoadBalancerSourceRanges,
				fmt.Sprintf("100.64.%d.0/25", i))
		}
	}
	must(t, s.AddWebPods(withTimeout(ctx, t), "large", "n1"))
	addr := exposePods(t, s, scenario.Service("large", large), 1, 1)[0]
	for _, addr := range webService(t, s, "small", "n2") {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	last := 1000 + ports - 2
	s.WaitForAnswer(t, "client", addr, last)
	if out, err := s.Output(ctx, "far", "curl", "-s", "--max-time", "1",
		scenario.URL(addr, last)); err == nil {
		t.Errorf("a client outside of the source ranges got %q from port %d", out, last)
	}
}

func TestBackendsFollowReadiness(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "ready", "n1", "n2")
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	must(t, s.SetPodReady(ctx, "ready-1", false))
	for _, addr := range addresses {
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			vip, err := s.VIP(ctx, addr)
			if err != nil {
				return err
			}
			if vip.Status.Backends != "1/2" {
				return fmt.Errorf("VIP %s has backends %s, want 1/2", addr, vip.Status.Backends)
			}
			return nil
		}))
		waitForServers(t, s, "client", scenario.URL(addr, 80), "ready-2") // the status may change before the kernel
		if servers := answeringServers(t, s, "client", addr); len(servers) != 1 || !servers["ready-2"] {
			t.Errorf("VIP %s was answered by %v, want only the ready pod", addr, servers)
		}
	}
}

func TestAPortThatIsAddedAnswers(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "ports", "n2")
	service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, "ports",
		metav1.GetOptions{})
	must(t, err)
	service.Spec.Ports = append(service.Spec.Ports, corev1.ServicePort{
		Name: "alt", Port: 8000, TargetPort: service.Spec.Ports[0].TargetPort,
		Protocol: corev1.ProtocolTCP,
	})
	service.ResourceVersion = "" // no conflict with the writes of controllers
	_, err = s.Core.CoreV1().Services(scenario.Namespace).Update(ctx, service,
		metav1.UpdateOptions{})
	must(t, err)
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 8000)
		s.WaitForAnswer(t, "client", addr, 80)
	}
}
