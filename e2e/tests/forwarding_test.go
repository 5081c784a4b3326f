package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// ingressNodes are two nodes as backends. The tests start a server on both nodes.
var ingressNodes = v1alpha1.Backends{
	Kind: v1alpha1.BackendNodes, NodeSelector: scenario.NodesNamed("n1", "n2"),
}

// wantClientSeen sends 24 requests from a host. Both ingress nodes must answer, and see the host's
// own address.
func wantClientSeen(t *testing.T, s *scenario.Scenario, host string, addr netip.Addr) {
	t.Helper()
	own := s.HostAddress(t, host, addr.Is4())
	s.WaitForAnswer(t, host, addr, 80)
	var servers map[string]bool
	must(t, scenario.Until(withTimeout(t.Context(), t), func() (err error) {
		var clients map[string]bool
		servers, clients, err = sendRequests(t.Context(), s, host, addr, 24)
		delete(clients, own.String())
		if len(clients) > 0 {
			t.Errorf("VIP %s asked by %s: servers saw the client as %v, want %s", addr, host, clients, own)
		}
		return err
	}))
	if !servers["n1"] || !servers["n2"] {
		t.Errorf("24 requests to VIP %s from %s were answered by %v, not by both nodes", addr,
			host, servers)
	}
}

func TestNodesThatHaveTheVIPSeeTheClient(t *testing.T) {
	s, ctx := connect(t)
	if isIsolated(t, s) {
		t.Skip("an isolated datapath only masquerades: see TestUnsupportedForwardingIsMasqueraded")
	}
	for _, node := range []string{"n1", "n2"} {
		s.Serve(t, node, "http:80")
	}
	for _, forwarding := range []v1alpha1.Forwarding{
		v1alpha1.ForwardDirect, v1alpha1.ForwardTunnel,
	} {
		t.Run(string(forwarding), func(t *testing.T) {
			s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
				spec.Backends, spec.Forwarding = ingressNodes.DeepCopy(), forwarding
			})
			for _, addr := range webService(t, s, strings.ToLower(string(forwarding))) {
				holder, err := s.Holder(withTimeout(ctx, t), addr, "")
				must(t, err)
				for _, host := range []string{"client", "far", "n3"} {
					// Programs on the holder reach only one backend.
					if host == holder {
						continue
					}
					wantClientSeen(t, s, host, addr)
					upload := fmt.Sprintf("head -c 200000 /dev/zero | curl -sS --max-time 20 "+
						"--data-binary @- %s", scenario.URL(addr, 80))
					// The upload has packets of full size.
					if out, err := s.Output(ctx, host, "sh", "-c", upload); err != nil {
						t.Errorf("VIP %s: %s cannot send 200 kB: %v %s", addr, host, err, out)
					}
				}
				moveAway(t, s, addr)
				// The old holder is still a backend.
				for _, host := range []string{"client", "far"} {
					wantClientSeen(t, s, host, addr)
				}
			}
		})
	}
}

func TestNodesBehindTheHolderSeeTheVIP(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.Backends = ingressNodes.DeepCopy()
		spec.Backends.Port = 8080
		spec.NodeSelector = scenario.NodesNamed("n3")
	})
	for _, node := range []string{"n1", "n2"} {
		s.Serve(t, node, "http:8080")
	}
	for _, addr := range webService(t, s, "translated") {
		for _, host := range []string{"n1", "n2"} {
			s.WaitForAnswer(t, host, addr, 80)
		}
		for _, host := range []string{"client", "far"} {
			// A node sees the VIP only after some seconds.
			must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
				answer := s.WaitForAnswer(t, host, addr, 80)
				if !strings.HasSuffix(answer, " "+addr.String()) {
					return fmt.Errorf("VIP %s asked by %s: answer %q, want a node that sees the "+
						"VIP", addr, host, answer)
				}
				return nil
			}))
		}
		own := s.HostAddress(t, "n3", addr.Is4())
		if isIsolated(t, s) {
			// Connections of the holder itself enter the datapath like connections of clients.
			own = addr
		}
		answer := s.WaitForAnswer(t, "n3", addr, 80)
		if !strings.HasSuffix(answer, " "+own.String()) {
			t.Errorf("VIP %s asked by its holder: answer %q, want a node that sees %s", addr,
				answer, own)
		}
	}
}

func TestUnsupportedForwardingIsMasqueraded(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t)
	addresses := webServiceWith(t, s, "pods-by-tunnel", func(svc *corev1.Service) {
		svc.Annotations = map[string]string{viprequest.AnnotationForwarding: "tunnel"}
	}, "n1")
	parts := []string{reason.Masqueraded.On("80/TCP"), "Tunnel", ":8080"}
	if isIsolated(t, s) {
		parts[2] = "--placement=host"
	}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
		waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonFailed, parts...)
	}
}

func TestAServiceChoosesItsBackends(t *testing.T) {
	s, ctx := connect(t)
	// A removed backend disappears at once.
	name := s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.DrainSeconds = new(int32) })
	s.Serve(t, "n2", "http:8080")
	addresses := webServiceWith(t, s, "chooses", func(svc *corev1.Service) {
		svc.Annotations = map[string]string{
			viprequest.AnnotationBackend:      "nodes",
			viprequest.AnnotationBackendPort:  "8080",
			viprequest.AnnotationBackendNodes: "kubernetes.io/hostname=n2",
			viprequest.AnnotationScheduler:    "wlc",
		}
	}, "n1")
	waitForEvent(t, s, "Service", "chooses", controller.ReasonNotAsWished, name, "Nodes", "spec.serviceBackends")
	for _, addr := range addresses {
		answer := s.WaitForAnswer(t, "client", addr, 80)
		if !strings.HasPrefix(answer, "chooses-1 ") {
			t.Errorf("VIP %s is answered by %q, want the pod until the pool allows nodes", addr,
				answer)
		}
	}
	_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, name, types.MergePatchType,
		[]byte(`{"spec":{"serviceBackends":["Nodes"]}}`), metav1.PatchOptions{})
	must(t, err)
	for _, addr := range addresses {
		waitForVirtualService(t, s, []string{"n3"}, addr, "wlc", sameOnAllNodes(map[netip.AddrPort]int{
			netip.AddrPortFrom(s.HostAddress(t, "n2", addr.Is4()), 8080): 1,
		}))
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			answer := s.WaitForAnswer(t, "client", addr, 80)
			if !strings.HasPrefix(answer, "n2 ") {
				return fmt.Errorf("VIP %s is answered by %q, want n2", addr, answer)
			}
			return nil
		}))
	}
}

func TestAServiceSetsItsHealthCheck(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webServiceWith(t, s, "checks-itself", func(svc *corev1.Service) {
		svc.Annotations = map[string]string{
			viprequest.AnnotationHealthCheck: "{type: HTTP, path: /, expectedCodes: " +
				"['404'], intervalSeconds: 5}",
		}
	}, "n1", "n2")
	for _, addr := range addresses {
		waitForBackends(t, s, addr, "0/2") // both pods answer with status 200
		s.WaitForAnswer(t, "client", addr, 80)
	}
	services := s.Core.CoreV1().Services(scenario.Namespace)
	annotate := func(check string) {
		patch := fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, viprequest.AnnotationHealthCheck,
			check)
		_, err := services.Patch(ctx, "checks-itself", types.MergePatchType, []byte(patch),
			metav1.PatchOptions{})
		must(t, err)
	}
	annotate("{type: GUESS}")
	waitForEvent(t, s, "Service", "checks-itself", controller.ReasonFailed,
		`healthCheck.type: Unsupported value: "GUESS"`)
	annotate("{type: HTTP, intervalSeconds: 5, rise: 1}")
	for _, addr := range addresses {
		waitForBackends(t, s, addr, "2/2")
	}
}

func TestAClientKeepsItsBackend(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webServiceWith(t, s, "affine", func(svc *corev1.Service) {
		seconds := int32(120)
		svc.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
		svc.Spec.SessionAffinityConfig = &corev1.SessionAffinityConfig{
			ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: &seconds},
		}
	}, "n1", "n2", "n3")
	for _, addr := range addresses {
		before := answeringServers(t, s, "client", addr)
		if len(before) != 1 {
			t.Errorf("24 requests to VIP %s from one client were answered by %v", addr, before)
		}
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		out, err := s.Output(ctx, holder, "sh", "-c",
			scenario.InAllNamespaces("ipvsadm -Ln -t "+netip.AddrPortFrom(addr, 80).String()))
		must(t, err)
		if !strings.Contains(out, "mh (mh-fallback) persistent 120") {
			t.Errorf("IPVS has\n%s", out)
		}
		moveAway(t, s, addr)
		after := answeringServers(t, s, "client", addr)
		if fmt.Sprint(after) != fmt.Sprint(before) {
			t.Errorf("VIP %s was answered by %v, and after a move by %v", addr, before, after)
		}
	}
}

// TestANodeAndItsPodsMayUseTheSamePort sends requests from a node and from its pod with the same
// source port. A VIP sees both with the address of the node. If the backends run on the holder,
// IPVS must not mix up the answers.
func TestANodeAndItsPodsMayUseTheSamePort(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "port", "n1", "n1")
	_, err := s.AddPod(ctx, cluster.Pod{
		Name: "ports", Namespace: scenario.Namespace, Node: "n2", Listen: []string{"http:8080"},
	})
	must(t, err)
	t.Cleanup(func() { must(t, s.DeletePod(context.Background(), "ports")) })
	for i, addr := range addresses {
		moveTo(t, s, addr, "n1")
		lost := 0
		for port := 40000 + 100*i; port < 40020+100*i; port++ {
			for _, host := range []string{"ports", "n2"} {
				answer, err := s.Output(ctx, host, "curl", "-sS", "--max-time", "4",
					"--local-port", fmt.Sprint(port), scenario.URL(addr, 80))
				if err != nil || !strings.HasPrefix(answer, "port-") {
					t.Logf("VIP %s asked from port %d of %s: answer %q, error %v", addr, port,
						host, answer, err)
					lost++
				}
			}
		}
		// Sometimes a server still remembers the last connection from a port that a client uses
		// again within seconds.
		if lost > 4 {
			t.Errorf("%d of 40 requests to VIP %s were not answered", lost, addr)
		}
	}
}
