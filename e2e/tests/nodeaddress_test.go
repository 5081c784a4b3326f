package tests

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// TestANodeKeepsItsAddresses creates a pool and VIP objects with the addresses of a node. No
// Service gets the addresses. The node keeps its ports, addresses and routes, also after the
// deletion of the VIP objects.
func TestANodeKeepsItsAddresses(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	const node, port = "n2", 8099
	own := []netip.Addr{s.HostAddress(t, node, true), s.HostAddress(t, node, false)}
	network := func() string {
		out, err := s.Output(ctx, node, "sh", "-c", "ip -o addr show dev eth0 | grep -F -e ' "+
			own[0].String()+"/' -e ' "+own[1].String()+
			"/'; ip -4 route show default; ip -6 route show default")
		must(t, err)
		return out
	}
	before := network()
	defer s.Serve(t, node, "http:8099").Stop()
	s.NamedPool(t, "nodes", noAutoAssign, own[0].String(), own[1].String(), "10.87.104.1",
		"fd87::104:1")
	message := waitForPool(t, s, "nodes", v1alpha1.PoolReasonReady)
	if !scenario.ContainsAddress(message, own[0]) || !strings.Contains(message, node) {
		t.Errorf("the pool's condition does not name the node's address: %s", message)
	}
	temporaryService(t, s, "any", func(service *corev1.Service) {
		annotate(viprequest.AnnotationPool, "nodes")(service)
	})
	wantService(t, s, "any", "True Allocated", "10.87.104.1", "fd87::104:1")
	temporaryService(t, s, "asks", func(service *corev1.Service) {
		scenario.IPv4Only(service)
		annotate(viprequest.AnnotationAddresses, own[0].String())(service)
	})
	wantService(t, s, "asks", "False AllocationFailed", node)

	vips := s.Fairlead.FairleadV1alpha1().VIPs()
	for _, addr := range own {
		name := viprequest.VIPName(addr)
		_, err := vips.Create(ctx, &v1alpha1.VIP{
			Name: name,
			Spec: v1alpha1.VIPSpec{Address: addr.String()},
		}, metav1.CreateOptions{})
		must(t, err)
		wantVIP(t, s, name, v1alpha1.VIPHeld, "False NodeAddress", node)
		s.WaitForAnswer(t, "client", addr, port)
		s.WaitForAnswer(t, "n1", addr, port)
		must(t, vips.Delete(context.Background(), name, metav1.DeleteOptions{}))
	}
	webService(t, s, "later", "n1") // now the speakers know of the deletion
	if after := network(); after != before {
		t.Errorf("addresses and routes of node %s were:\n%s\nand are now:\n%s", node, before,
			after)
	}
	for _, addr := range own {
		s.WaitForAnswer(t, "client", addr, port)
	}
}
