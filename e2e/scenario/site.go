package scenario

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// The ports of a Site.
const podsPort, outsidePort = 80, 81

// Site is a Service without a health check, for the death of real nodes. One port leads to a pod on each node. The
// second port leads to a server outside the cluster, and shows only whether the VIP has a holder.
type Site struct {
	*Scenario
	Addr  netip.Addr
	nodes []string
}

// NewSite creates a Site with a pool, and waits until it serves. All ends with the test.
func (s *Scenario) NewSite(t testing.TB, name string) *Site {
	t.Helper()
	ctx := WithTimeout(t.Context(), t)
	nodes, err := s.Nodes(ctx)
	Must(t, err)
	s.TemporaryPool(t)
	s.Serve(t, "router", "http:8080")
	Must(t, s.AddWebPods(ctx, name, nodes...))
	// No pod has a port of this name.
	outside := corev1.ServicePort{Name: "outside", Port: outsidePort, TargetPort: intstr.FromString("outside")}
	_, err = s.CreateService(ctx, Service(name, IPv4Only, func(service *corev1.Service) {
		service.Spec.Ports = append(service.Spec.Ports, outside)
	}))
	Must(t, err)
	endpoints, port := s.Core.DiscoveryV1().EndpointSlices(Namespace), int32(8080)
	_, err = endpoints.Create(ctx, &discoveryv1.EndpointSlice{
		Name: name, Labels: map[string]string{
			discoveryv1.LabelServiceName: name, discoveryv1.LabelManagedBy: "e2e",
		},
		AddressType: discoveryv1.AddressTypeIPv4,
		Ports:       []discoveryv1.EndpointPort{{Name: &outside.Name, Port: &port}},
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{s.HostAddress(t, "router", true).String()}}},
	}, metav1.CreateOptions{})
	Must(t, err)
	t.Cleanup(func() {
		ctx := WithTimeout(context.Background(), t)
		Must(t, s.Core.CoreV1().Services(Namespace).Delete(ctx, name, metav1.DeleteOptions{}))
		Must(t, endpoints.Delete(ctx, name, metav1.DeleteOptions{}))
		for i := range nodes {
			Must(t, s.DeletePod(ctx, fmt.Sprintf("%s-%d", name, i+1)))
		}
	})
	addresses, err := s.Addresses(ctx, name, 1)
	Must(t, err)
	site := &Site{Scenario: s, Addr: addresses[0], nodes: nodes}
	Must(t, site.WaitUntilHealthy(ctx))
	return site
}

// WaitUntilHealthy waits until the cluster is whole: all API servers and pods get connections, and one node has the VIP.
func (s *Site) WaitUntilHealthy(ctx context.Context) error {
	return Until(ctx, func() error {
		if err := s.checkAPIEndpoints(ctx); err != nil {
			return err
		}
		for _, node := range s.nodes {
			if err := s.CheckBooted(ctx, node); err != nil {
				return err
			}
		}
		if err := s.checkPodsAnswer(ctx); err != nil {
			return err
		}
		return s.CheckOneHolder(ctx, s.Addr)
	})
}

// CheckBooted returns an error until the speaker and kube-proxy of a node run. kube-proxy empties IPVS when it starts.
func (s *Scenario) CheckBooted(ctx context.Context, node string) error {
	if err := s.CheckKubeProxy(ctx, node); err != nil {
		return err
	}
	return s.CheckHeartbeat(ctx, node)
}

// CheckKubeProxy returns an error until kube-proxy of a node is healthy.
func (s *Scenario) CheckKubeProxy(ctx context.Context, node string) error {
	if _, err := s.Output(ctx, node, "curl", "-sf", "http://localhost:10256/healthz"); err != nil {
		return fmt.Errorf("kube-proxy of %s: %w", node, err)
	}
	return nil
}

// checkPodsAnswer returns an error unless the pods of all nodes answer, and no request fails.
func (s *Site) checkPodsAnswer(ctx context.Context) error {
	probe, err := s.Probe(ctx, "client", cluster.ProbeOptions{Count: 25, Timeout: time.Second}, URL(s.Addr, podsPort))
	if err != nil {
		return err
	}
	seen, err := probe.Wait(ctx)
	if err == nil && (seen[0].Failed > 0 || len(seen[0].By) < len(s.nodes)) {
		err = fmt.Errorf("%s has answers by %v, and failures %v", seen[0].URL, seen[0].By, seen[0].Why)
	}
	return err
}

// CheckOneHolder returns an error unless the holder in a VIP's status has the address, and no other node.
func (s *Scenario) CheckOneHolder(ctx context.Context, addr netip.Addr) error {
	vip, err := s.VIP(ctx, addr)
	if err != nil {
		return err
	}
	nodes, err := s.Nodes(ctx)
	if err != nil {
		return err
	}
	var bound []string
	for _, node := range nodes {
		traces, err := findInKernel(ctx, s.Cluster, node, kernelStates[:1], []netip.Addr{addr})
		if err != nil {
			return err
		}
		if len(traces) > 0 {
			bound = append(bound, node)
		}
	}
	if !slices.Equal(bound, []string{vip.Status.Node}) {
		return fmt.Errorf("VIP %s names the holder %q, and is bound on %v", addr, vip.Status.Node, bound)
	}
	return nil
}

// Move moves a VIP to a node, and waits until the last holder has let go.
func (s *Scenario) Move(ctx context.Context, addr netip.Addr, node string) error {
	if err := s.MoveTo(ctx, addr, node); err != nil {
		return err
	}
	err := Until(ctx, func() error {
		holder, err := s.Holder(ctx, addr, "")
		if err == nil && holder != node {
			err = fmt.Errorf("VIP %s is held by %s, not by %s", addr, holder, node)
		}
		if err != nil {
			return err
		}
		return s.CheckOneHolder(ctx, addr)
	})
	if err != nil {
		return err
	}
	return s.MoveTo(ctx, addr, "")
}
